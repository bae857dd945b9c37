package shards

import (
	"fmt"
	"iter"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"weak"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/replay"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// evictAndReturn moves the only shard of four nodes away from a node, and back. add increments a counter. whileEvicted is called
// with that node after its files are gone.
func evictAndReturn[S any](c *cluster, add *statemachine.Command[S, string, int], whileEvicted func(i int)) {
	t, count := c.t, 0
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(i int) {
		t.Helper()
		count++
		if got, err := add.Call(t.Context(), c.Servers[i], "key"); got != count || err != nil {
			t.Fatalf("got %d, %v, want %d", got, err, count)
		}
	}
	evict := func(i int) {
		must(private.Of(c.Servers[i].Node()).Decommission(t.Context(), uint64(i+1), true))
		c.await("the eviction", func() bool {
			log, snapshots := private.Of(c.Servers[i].Node()).Storage()
			states, _ := filepath.Glob(filepath.Join(c.Dirs[i], "state", "2*"))
			return c.Servers[i].Node().Group(2) == nil && len(snapshots.List(2)) == 0 && len(states) == 0 && log.Group(2).FirstIndex() > 2
		})
	}
	c.await("the replica", func() bool { return private.Of(private.Of(c.Servers[0].Node()).ClientGroup(2)).Replica() != nil })
	write(0)
	must(c.Servers[0].Node().Group(2).CatchUp(t.Context()))
	_, err := c.Servers[0].Node().Group(2).Snapshot(t.Context())
	must(err)
	evict(0)
	write(0)
	whileEvicted(0)

	must(private.Of(c.Servers[1].Node()).Decommission(t.Context(), 1, false))
	evict(1)
	must(c.Servers[0].Node().Group(2).TransferLeadership(t.Context(), 1))
	write(0) // the response comes from the restored state
}

func TestEvictionReleasesMemory(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		var mu sync.Mutex
		states := map[weak.Pointer[counters]]bool{}
		add := statemachine.Write("add", func(s *counters, _ statemachine.Meta, key string) (int, error) {
			mu.Lock()
			defer mu.Unlock()
			states[weak.Make(s)] = true
			s.Values.Set(key, s.Values.At(key)+1)
			return s.Values.At(key), nil
		}).Key()
		c := start(t, server.Typed(newCounters, add, get), 4, 1)
		next, stop := iter.Pull2(get.Watch(t.Context(), c.Servers[0], "key")) // an open watch must not retain the state
		defer stop()
		if _, err, _ := next(); err != nil {
			t.Fatal(err)
		}
		evictAndReturn(c, add, func(int) {
			c.await("the release of the state", func() bool {
				runtime.GC()
				mu.Lock()
				defer mu.Unlock()
				live := 0
				for state := range states {
					if state.Value() != nil {
						live++
					}
				}
				return len(states) == 4 && live == 3
			})
		})
	})
}

// The leader takes many snapshots while the returning replica fetches one.
func TestReplicaThatMovesBackGetsOneSnapshot(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 1, func(cfg *config.Config) { cfg.Snapshot.Entries, cfg.Snapshot.Rate = 10, 256<<10 })
		write := func(key string) {
			t.Helper()
			if _, err := increment.Call(t.Context(), c.Servers[2], key); err != nil {
				t.Fatal(err)
			}
		}
		decommission := func(member uint64, on bool) {
			t.Helper()
			if err := private.Of(c.Servers[2].Node()).Decommission(t.Context(), member, on); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 30 {
			write(fmt.Sprintf("%040000d", i))
		}
		returning := c.Servers[0].Node()
		decommission(1, true)
		c.await("the eviction", func() bool {
			_, snapshots := private.Of(returning).Storage()
			return returning.Group(2) == nil && len(snapshots.List(2)) == 0
		})

		events := returning.Subscribe(1000)
		decommission(1, false)
		decommission(2, true)
		c.await("the move back", func() bool {
			write("key")
			return private.Of(private.Of(returning).ClientGroup(2)).Replica() != nil
		})
		if got := countEvents(events, node.SnapshotReceived, 2); got != 1 {
			t.Errorf("received %d snapshots, want 1", got)
		}
	})
}

// countEvents ends a subscription, and counts its events of one kind and group.
func countEvents(s *node.Subscription, kind node.EventKind, group uint64) (count int) {
	s.Close()
	for e := range s.C {
		if e.Kind == kind && e.Group == group {
			count++
		}
	}
	return count
}

func TestEvictionOfOnDiskState(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		add := statemachine.Write("add", func(tx *bbolt.Tx, _ statemachine.Meta, _ string) (int, error) {
			n, err := tx.Bucket([]byte("b")).NextSequence()
			return int(n), err
		}).Key()
		c := start(t, server.OnDisk(bolt.Buckets("b"), add), 4, 1)
		evictAndReturn(c, add, func(i int) {
			c.Kill(i)
			if _, err := replay.Run(replay.Options{Dir: c.Dirs[i], Group: 2}); err == nil || !strings.Contains(err.Error(), "was evicted") {
				t.Errorf("replay of an evicted shard: got %v, want an eviction error", err)
			}
			c.Restart(i)
		})
	})
}

func TestEvictionOfMapsOnDisk(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 1, func(cfg *config.Config) { cfg.State.Storage = "disk" })
		evictAndReturn(c, increment, func(int) {})
	})
}
