// Package testserver replaces the package of the same name in k8s.io/apiserver, so that Kubernetes's storage tests run on a
// three-node cluster. If KUBESTORE_BACKEND is "sqlite", they run on kine's SQLite backend instead. See storage-tests.sh.
package testserver

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	"github.com/k3s-io/kine/pkg/drivers/sqlite"
	kine "github.com/k3s-io/kine/pkg/server"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"

	"github.com/connectraft/connect/example/kubestore/kine/adapter"
	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/smtest"
)

// RunEtcd starts an empty store, and returns a client that spreads its requests over all nodes.
// Of the configuration, it uses only the progress interval.
func RunEtcd(t testing.TB, tweaks ...func(*embed.Config)) *kubernetes.Client {
	config := &embed.Config{WatchProgressNotifyInterval: 10 * time.Minute} // etcd's default
	for _, tweak := range tweaks {
		tweak(config)
	}

	start := startCluster
	if os.Getenv("KUBESTORE_BACKEND") == "sqlite" {
		start = startSQLite
	}
	var endpoints []string
	for _, backend := range start(t) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		endpoints = append(endpoints, listener.Addr().String())
		ctx, serving := untilCleanup(t)
		serving.Go(func() { _ = adapter.Serve(ctx, listener, backend, config.WatchProgressNotifyInterval) })
	}
	c, err := kubernetes.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	// The tests count requests through these wrappers.
	lists := storagetesting.NewKubernetesRecorder(c.Kubernetes)
	c.Kubernetes, c.KV = lists, storagetesting.NewKVRecorder(c.KV, lists)
	return c
}

func startCluster(t testing.TB) []kine.Backend {
	c := smtest.NewCluster(t, server.Typed(kubestore.New, kubestore.Declarations...), 3)
	return []kine.Backend{adapter.New(c.Server(1)), adapter.New(c.Server(2)), adapter.New(c.Server(3))}
}

// startSQLite uses the defaults of kine's command line, except that a compaction may discard recent revisions.
func startSQLite(t testing.TB) []kine.Backend {
	config := &drivers.Config{
		DataSourceName:       filepath.Join(t.TempDir(), "kine.db") + "?" + sqlite.DefaultParams,
		ConnectionPoolConfig: generic.ConnectionPoolConfig{MaxIdle: 20},
		CompactTimeout:       5 * time.Second,
		CompactBatchSize:     1000,
		PollInterval:         time.Second,
		PollBatchSize:        500,
	}
	ctx, running := untilCleanup(t)
	_, backend, err := sqlite.New(ctx, running, config)
	if err == nil {
		err = backend.Start(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	return []kine.Backend{backend}
}

// untilCleanup returns a context and a group for goroutines that, unlike with t.Context, outlive the cleanups registered later.
func untilCleanup(t testing.TB) (context.Context, *sync.WaitGroup) {
	ctx, cancel := context.WithCancel(context.Background())
	group := new(sync.WaitGroup)
	t.Cleanup(group.Wait)
	t.Cleanup(cancel)
	return ctx, group
}
