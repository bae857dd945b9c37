package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func withShardCount(count int) func(*config.Config) {
	return func(cfg *config.Config) { cfg.Shards.Count = count }
}

// readyWithin returns the result of waiting for a server's readiness.
func readyWithin(s *server.Server, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return s.WaitReady(ctx)
}

// incrementWhenReady checks that a server becomes ready, and that incrementing a key returns want.
func incrementWhenReady(t *testing.T, s *server.Server, key string, want int) {
	t.Helper()
	if err := readyWithin(s, time.Minute); err != nil {
		t.Fatal(err)
	}
	if got, err := increment.Call(t.Context(), s, key); got != want || err != nil {
		t.Fatalf("increment %s: %d, %v; want %d", key, got, err, want)
	}
}

func wantErrorText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got error %v, want %q", err, text)
	}
}

// restartError restarts node 0, which must not serve, and returns the error that stops it.
func restartError(t *testing.T, c *servertest.Cluster, service server.Service, count int) error {
	t.Helper()
	c.Kill(0)
	if err := c.TryRestart(0, service, withShardCount(count), fastRejoin); err != nil {
		return err
	}
	defer c.Kill(0)
	if got, err := increment.Call(t.Context(), c.Servers[0], "other"); err == nil {
		t.Errorf("a misconfigured node returned %d, want an error", got)
	}
	_ = readyWithin(c.Servers[0], time.Minute) // returns when the node fails
	return c.Servers[0].Err()
}

func TestNodeWithWrongShardCountStops(t *testing.T) {
	fulltest.Only(t)
	for _, test := range []struct {
		created, configured int
		want                string
	}{
		{0, 2, "has [shards] count = 2, replicas = 3, but the cluster was created with no [shards]"},
		{2, 0, "has no [shards], but the cluster was created with [shards] count = 2"},
	} {
		nettest.Virtual(t, func(t *testing.T) {
			c := servertest.Start(t, counterService(), 3, withShardCount(test.created))
			incrementWhenReady(t, c.Servers[0], "key", 1)
			for round := range 3 { // the node learns the correct count from its log, from its snapshot, and from the leader's snapshot
				if round == 2 {
					c.Dirs[0] = t.TempDir()
				}
				wantErrorText(t, restartError(t, c, counterService(), test.configured), test.want)
				c.RestartWith(0, counterService(), withShardCount(test.created), fastRejoin)
				incrementWhenReady(t, c.Servers[0], "key", 2+round)
				if _, err := c.Servers[0].Node().Group(1).Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func fastRejoin(cfg *config.Config) { cfg.Raft.ReplaceAfter = time.Second }

func TestMismatchedShardCountsBlockBootstrap(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, counterService(), 0)
		for range 3 {
			c.Add(false)
		}
		for i, count := range []int{0, 2, 2} {
			c.RestartWith(i, counterService(), withShardCount(count))
		}
		wantErrorText(t, readyWithin(c.Servers[1], 3*time.Second), "that of node 1 has no [shards]")
		c.Kill(0)
		c.RestartWith(0, counterService(), withShardCount(2))
		incrementWhenReady(t, c.Servers[0], "key", 1)
	})
}

func TestUpgradeCanAddKeysButNotMoveThem(t *testing.T) {
	type pair struct{ From, To string }
	keyedBy := func(field string) server.Service {
		move := statemachine.Write("move", func(*counters, statemachine.Meta, pair) (int, error) { return 0, nil })
		return server.Typed(newCounters, increment, get, size, move.Key(field))
	}
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 2)
		c.Kill(1)
		c.RestartWith(1, keyedBy("From"), c.configure...)
		incrementWhenReady(t, c.Servers[1], "key", 1)
		wantErrorText(t, restartError(t, c.Cluster, keyedBy("To"), 2), `command "move" as "field 2", but the cluster has recorded "field 1"`)
		wantErrorText(t, restartError(t, c.Cluster, keyedBy("From"), 4), "has [shards] count = 4")
		c.Restart(0) // a rollback to a binary without the command
		incrementWhenReady(t, c.Servers[0], "key", 2)
	})
}

func TestServingWithoutTheQuorumOfGroup1(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 1)
		incrementWhenReady(t, c.Servers[0], "key", 1)
		c.Kill(2) // nodes 0 and 1 are a quorum of the shard, but not of group 1
		c.Kill(3)
		c.await("the loss of the quorum", func() bool { return private.Of(c.Servers[0].Node().Group(1)).LeaderIsOverdue() })
		incrementWhenReady(t, c.Servers[0], "key", 2)

		c.Kill(1)
		c.await("an isolated node to become unready", func() bool { return readyWithin(c.Servers[0], 0) != nil })
		c.Restart(1)
		incrementWhenReady(t, c.Servers[0], "key", 3) // the restarted node replicates
		wantErrorText(t, readyWithin(c.Servers[1], time.Second), "has not reached a quorum of group 1")
		_, err := get.Call(t.Context(), c.Servers[1], "key")
		wantErrorText(t, err, "has not reached a quorum of group 1")
		c.Restart(3)
		incrementWhenReady(t, c.Servers[1], "key", 4)
	})
}

func TestShardedClusterRejectsUnsupportedRequests(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c, ctx := start(t, counterService(), 3, 1), t.Context()
		n := c.Servers[c.Servers[0].Node().Group(1).Leader()%3].Node() // a follower

		// A node without [shards] forwards its clients' writes like this, until it has applied the catalog.
		request, _ := increment.With("key")
		if _, err := n.Group(1).Propose(ctx, request.Command); !errors.Is(err, shard.ErrNotOwner) {
			t.Errorf("client write to group 1: got %v, want ErrNotOwner", err)
		}

		var tooMany node.Change
		for id := uint64(4); id <= shard.NodesMax+1; id++ {
			tooMany.Add = append(tooMany.Add, node.Member{ID: id, Address: nettest.Address(t)})
		}
		_, addErr := n.Group(1).ChangeMembership(ctx, tooMany, nil)
		_, removeErr := n.Group(2).ChangeMembership(ctx, node.Change{Remove: []uint64{3}}, nil)
		for i, err := range []error{addErr, removeErr, n.CreateGroup(ctx, 9), n.RemoveGroup(ctx, 2), private.Of(n).Decommission(ctx, 3, true)} {
			if !errors.Is(err, node.ErrInvalidChange) {
				t.Errorf("change %d: got %v, want ErrInvalidChange", i, err)
			}
		}
	})
}

// Node 0 evicts a shard and loses its disk. Later the old disk is reattached, with its tombstone and its obsolete replicas.
func TestRejoinAfterEviction(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 4, fastRejoin, func(cfg *config.Config) {
			cfg.Members[cfg.Node.ID-1].Zone = fmt.Sprint("zone-", cfg.Node.ID)
		})
		joined := c.Servers[c.join(0)].Node()
		c.await("an eviction", func() bool { return len(c.Servers[0].Node().Groups()) == 4 && len(joined.Groups()) == 4 })
		if zones := private.Of(joined).ShardCatalog(); zones.Zone(2) != "zone-2" || zones.Zone(4) != "zone-4" {
			t.Errorf("catalog = %+v, want zone-2 and zone-4 for members 2 and 4", zones)
		}
		incrementWhenReady(t, c.Servers[0], "key", 1)

		c.Kill(0)
		oldDisk := c.Dirs[0]
		c.Dirs[0] = t.TempDir()
		c.Restart(0)
		incrementWhenReady(t, c.Servers[0], "key", 2)
		for _, s := range private.Of(c.Servers[0].Node()).ShardMap().Shards {
			if slices.Contains(s.Voters, 1) {
				t.Errorf("the node is ready, but its lost replica still votes: %+v", s)
			}
		}

		c.Kill(0)
		c.Dirs[0] = oldDisk
		c.Restart(0)
		c.await("the old log to be fenced", func() bool { return c.Servers[0].Err() != nil })
		c.Kill(0)
		c.Restart(0)
		incrementWhenReady(t, c.Servers[0], "key", 3)
	})
}

func TestShardsFollowAnAddressChange(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 4)
		i := c.join(0)
		c.await("replicas on the new node", func() bool { return len(c.Servers[i].Node().Groups()) == 4 })
		c.Kill(i)
		c.Members[i].Peer = nettest.Address(t)
		c.Restart(i)
		c.await("the new address", func() bool {
			m, _ := c.Servers[1].Node().Group(1).Member(4)
			return m.Address == c.Members[i].Peer
		})
		for _, group := range shard.Groups(c.count) {
			incrementWhenReady(t, c.Servers[i], c.keyOf(group), 1)
		}
	})
}
