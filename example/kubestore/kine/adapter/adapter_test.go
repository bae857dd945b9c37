package adapter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	kine "github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// onTwoNodes runs a test with the backends of two nodes of a cluster.
func onTwoNodes(t *testing.T, test func(t *testing.T, a, b kine.Backend)) {
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.Typed(kubestore.New, kubestore.Declarations...), 3)
		test(t, New(c.Servers[0]), New(c.Servers[1]))
	})
}

func create(t *testing.T, b kine.Backend, key int64, size int) {
	t.Helper()
	if _, err := b.Create(t.Context(), fmt.Sprintf("%03d", key), make([]byte, size), 0); err != nil {
		t.Fatal(err)
	}
}

// receive checks that a watcher receives revisions first to last in order, and that each batch's CurrentRev is the last one received.
func receive(t *testing.T, w kine.WatchResult, first, last int64) error {
	t.Helper()
	for next := first; next <= last; {
		batch, ok := <-w.Eventc
		if !ok {
			return <-w.Errorc
		}
		for _, event := range batch.Events {
			if event.KV.ModRevision != next {
				t.Fatalf("received revision %d, want %d", event.KV.ModRevision, next)
			}
			next++
		}
		if batch.CurrentRev != next-1 {
			t.Fatalf("CurrentRev = %d, want %d", batch.CurrentRev, next-1)
		}
	}
	return nil
}

func TestWatchersReceiveEveryRevision(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, b kine.Backend) {
		ctx, cancel := context.WithCancel(t.Context())
		future, fast, slow, stalled := b.Watch(ctx, 100), b.Watch(ctx, 0), b.Watch(ctx, 0), b.Watch(ctx, 0)
		for revision := int64(2); revision <= 200; revision++ {
			create(t, a, revision, 10_000)
			if err := receive(t, fast, revision, revision); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(receive(t, future, 100, 200), receive(t, slow, 2, 200), receive(t, b.Watch(ctx, 1), 2, 200)); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Compact(ctx, 200); err != nil {
			t.Fatal(err)
		}
		if err := receive(t, stalled, 2, 200); !errors.Is(err, statemachine.ErrTrimmed) {
			t.Errorf("watch of compacted revisions: error = %v, want ErrTrimmed", err)
		}
		if got := b.Watch(ctx, 200).CompactRevision; got != 201 {
			t.Errorf("CompactRevision = %d, want 201", got)
		}
		create(t, a, 201, 0)
		if err := receive(t, slow, 201, 201); err != nil {
			t.Fatal(err)
		}
		cancel()
		synctest.Wait() // the node stops reading the feed
		again := b.Watch(t.Context(), 201)
		create(t, a, 202, 0)
		if err := receive(t, again, 201, 202); err != nil {
			t.Fatal(err)
		}
	})
}

func TestListSpansPages(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, b kine.Backend) {
		for key := range int64(10) {
			create(t, a, key, 400_000)
		}
		for limit, want := range map[int64]int{0: 9, 3: 3, 7: 7, 20: 9} {
			if current, kvs, err := b.List(t.Context(), "0", "\x00", limit, 10, false); err != nil || current != 11 || len(kvs) != want {
				t.Errorf("limit %d: %d keys, revision %d, error %v", limit, len(kvs), current, err)
			}
		}
		if _, count, err := b.Count(t.Context(), "001", "009", 0); err != nil || count != 8 {
			t.Errorf("Count = %d, %v, want 8", count, err)
		}
		if _, err := a.Create(t.Context(), "large", make([]byte, 3<<20), 0); !errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
			t.Errorf("Create of a 3 MiB value = %v, want ErrGRPCRequestTooLarge", err)
		}
	})
}

type recordedStream struct {
	grpc.ServerStream
	revisions []int64
}

func (s *recordedStream) SendMsg(message any) error {
	s.revisions = append(s.revisions, message.(*etcdserverpb.WatchResponse).Header.Revision)
	return nil
}

func TestStaleProgressIsDropped(t *testing.T) {
	sent := new(recordedStream)
	stream := monotonicStream{ServerStream: sent}
	for _, r := range []struct{ watch, revision int64 }{{1, 5}, {2, 3}, {-1, 4}, {-1, 5}} {
		_ = stream.SendMsg(&etcdserverpb.WatchResponse{WatchId: r.watch, Header: &etcdserverpb.ResponseHeader{Revision: r.revision}})
	}
	if want := []int64{5, 3, 5}; !slices.Equal(sent.revisions, want) {
		t.Errorf("sent %v, want %v", sent.revisions, want)
	}
}
