package server_test

import (
	"context"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

func TestRejoinedMemberLoadsItsStateSlowly(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		awaitRegistered(t, configs[0])
		slow := configs[2]
		isReady := func() bool {
			code, _ := get(t, slow, "/readyz")
			return code == http.StatusOK
		}
		closeServer(t, servers[2])
		if err := os.RemoveAll(slow.Node.Data); err != nil {
			t.Fatal(err)
		}
		slow.Raft.ReplaceAfter = time.Second
		rejoined := serve(t, slow, counterService)
		await(t, "the member has rejoined", isReady)
		closeServer(t, rejoined)

		machine, registry := &restoring{proceed: make(chan struct{})}, prometheus.NewRegistry()
		var opening sync.WaitGroup
		opening.Go(func() {
			service := server.RESP(machine, server.Write("incr", 1), server.Read("get", 1))
			serveWith(t, slow, service, server.Options{Registry: registry})
		})
		finishLoading := sync.OnceFunc(func() {
			close(machine.proceed)
			opening.Wait()
		})
		defer finishLoading()
		time.Sleep(time.Minute) // virtual time, in which the periodic tasks run

		for _, path := range []string{"/", "/healthz", "/metrics"} {
			if code, body := get(t, slow, path); code != http.StatusOK {
				t.Errorf("GET %s = %d, want 200: %s", path, code, body)
			}
		}
		const progress = "starting: group 1: restoring the snapshot"
		for _, path := range []string{"/readyz", "/readyz?group=2", "/status", "/v1/status", "/v1/cluster", "/v1/events"} {
			code, body := get(t, slow, path)
			if code != http.StatusServiceUnavailable || !strings.Contains(body, progress) || strings.Contains(body, "advice") {
				t.Errorf("GET %s = %d, want 503 with the restore progress: %s", path, code, body)
			}
		}
		if families, err := registry.Gather(); err != nil || len(families) == 0 {
			t.Errorf("Options.Registry has %d metrics: %v", len(families), err)
		}
		view := viewOf(t, configs[0])
		if view.Members[2].NewDisk != "" || view.FailureTolerance != 0 {
			t.Errorf("overview row = %+v, failure tolerance = %d; want no new disk and 0", view.Members[2].Row, view.FailureTolerance)
		}
		dial(t, configs[0]).expect("incr\r\n", ":1")

		finishLoading()
		await(t, "the member is ready", isReady)
		dial(t, slow).expect("get\r\n", ":1")
	})
}

// observedOpen is an on-disk state that calls onOpen before it opens.
type observedOpen struct {
	statemachine.Machine
	statemachine.Durable
	onOpen func()
}

func (m observedOpen) Open(dir string) ([]statemachine.Record, error) {
	m.onOpen()
	return m.Durable.Open(dir)
}

// Opening an on-disk state cannot be interrupted, so it succeeds although the node is closing.
func TestServerThatIsStoppedWhileLoadingDoesNotServe(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	newMachine := func(commands ...statemachine.On[*bbolt.Tx]) (statemachine.Machine, error) {
		m, err := bolt.Buckets("notes")(commands...)
		if err != nil {
			return nil, err
		}
		return observedOpen{m, m.(statemachine.Durable), cancel}, nil
	}
	service := server.OnDisk(newMachine, note, notes).WhileRunning(func(context.Context, *server.Server) error {
		t.Error("the server has started on a closed node")
		return nil
	})
	if err := server.Run(ctx, anyPort(t), service, nil); err != nil {
		t.Error(err)
	}
}
