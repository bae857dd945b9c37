package node

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/snap"
)

func TestMemoryLimitBoundsConcurrentSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := snap.Open(t.TempDir(), snap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		monitor, groups := memory.NewMonitor(512<<20, slog.New(slog.DiscardHandler)), uint64(0)
		var writing atomic.Int64
		start := func(isBackground bool, bytes int) *snapshotWriter {
			groups++
			file, err := store.Create(snap.Meta{Group: groups, Index: 1, Term: 1, ConfState: &pb.ConfState{Voters: []uint64{1}}})
			if err != nil {
				t.Fatal(err)
			}
			w := &snapshotWriter{Writer: file, memory: monitor, done: monitor.OpenSnapshot()}
			if isBackground {
				w.SyncIncrementally()
			}
			go func() {
				if _, err := w.Write(make([]byte, bytes)); err != nil {
					t.Error(err)
				}
				writing.Add(1)
			}()
			synctest.Wait()
			return w
		}
		want := func(count int64, when string) {
			t.Helper()
			synctest.Wait()
			if got := writing.Load(); got != count {
				t.Errorf("%s: %d snapshots have been written to, want %d", when, got, count)
			}
		}

		const large = 1 << 20
		first, second := start(true, large), start(true, large)
		start(true, large)
		start(true, large)
		want(2, "with four large snapshots")
		start(true, 100)
		start(false, large)
		want(4, "with a small and a blocking one")
		if _, err := first.Commit(); err != nil {
			t.Error(err)
		}
		if err := first.Abort(); err != nil { // must not release a second reservation
			t.Error(err)
		}
		want(5, "after a commit")
		if err := second.Abort(); err != nil {
			t.Error(err)
		}
		want(6, "after an abort")
	})
}
