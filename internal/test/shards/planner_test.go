package shards

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// countRoles returns how many voters and leaders each node has in the first node's shard map. It returns nil during a move.
func (c *cluster) countRoles() (voters, leaders []int) {
	voters, leaders = make([]int, len(c.Servers)), make([]int, len(c.Servers))
	for _, s := range private.Of(c.Servers[0].Node()).ShardMap().Shards {
		if s.Leader == 0 || len(s.Learners)+len(s.Outgoing) > 0 {
			return nil, nil
		}
		leaders[replicaid.Member(s.Leader)-1]++
		for _, member := range replicaid.Members(s.Voters) {
			voters[member-1]++
		}
	}
	return voters, leaders
}

func (c *cluster) hasVoterCounts(want ...int) bool {
	voters, _ := c.countRoles()
	return slices.Equal(voters, want)
}

// incrementEachShard increments one key per shard through the first node.
func (c *cluster) incrementEachShard(want int) {
	c.t.Helper()
	for _, group := range shard.Groups(c.count) {
		if got, err := increment.Call(c.t.Context(), c.Servers[0], c.keyOf(group)); err != nil || got != want {
			c.t.Fatalf("group %d: got %d, %v; want %d", group, got, err, want)
		}
	}
}

func plannerTimeouts(cfg *config.Config) {
	cfg.Shards.DeadAfter, cfg.Raft.ReplaceAfter = 10*time.Second, time.Second
}

func TestGrowthSpreadsReplicasAndLeaders(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 6)
		c.incrementEachShard(1)
		for range 3 {
			c.join(0)
		}
		c.await("half of the replicas on each node", func() bool { return c.hasVoterCounts(3, 3, 3, 3, 3, 3) })
		moved := time.Now()
		c.await("one leader on each node", func() bool {
			_, leaders := c.countRoles()
			return slices.Equal(leaders, []int{1, 1, 1, 1, 1, 1})
		})
		if took := time.Since(moved); took > 20*time.Second {
			t.Errorf("spreading the leaders took %v of virtual time, want at most 20s", took)
		}
		c.incrementEachShard(2)
	})
}

func TestDeadNodeIsReplacedOnlyWithinItsZone(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 5, 2, plannerTimeouts, func(cfg *config.Config) {
			for i, zone := range []string{"a", "a", "b", "c", "c"} {
				cfg.Members[i].Zone = zone
			}
		})
		c.incrementEachShard(1)
		c.Kill(4)
		killed := time.Now()
		c.await("the replacement", func() bool { return c.hasVoterCounts(1, 1, 2, 2, 0) })
		if took := time.Since(killed); took < 10*time.Second {
			t.Errorf("the node was replaced after %v, want at least 10s", took)
		}

		c.Kill(3)
		time.Sleep(15 * time.Second) // virtual time
		if voters, _ := c.countRoles(); !c.hasVoterCounts(1, 1, 2, 2, 0) {
			t.Errorf("a zone outage changed the voter counts to %v", voters)
		}
		c.incrementEachShard(2)
	})
}

func TestLostDiskIsReplacedWithoutSpareNode(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 2, plannerTimeouts)
		c.incrementEachShard(1)
		c.Kill(2)
		c.Dirs[2] = t.TempDir()
		c.Restart(2)
		c.await("the new replica ID in both shards", func() bool {
			shards := private.Of(c.Servers[0].Node()).ShardMap().Shards
			return c.hasVoterCounts(2, 2, 2) && !shards[2].Lists(3) && !shards[3].Lists(3)
		})
		c.Kill(1) // every quorum now needs the new replicas
		// A write without a session has an unknown outcome if it is forwarded to the killed node.
		c.await("leaders on the remaining nodes", func() bool {
			_, leaders := c.countRoles()
			return leaders != nil && leaders[1] == 0
		})
		c.incrementEachShard(2)
	})
}

// Nodes 3 and 4 restart on empty disks, and rejoin group 1 and every shard that has a quorum without them. All shards must recover
// when the original disks are reattached.
func TestTwoDisksReattachedAfterRejoin(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 5, 10, driftTicks, func(cfg *config.Config) { cfg.Raft.ReplaceAfter = 5 * time.Second })
		c.incrementEachShard(1)
		restartOn := func(dirs ...string) {
			c.Kill(3)
			c.Kill(4)
			copy(c.Dirs[3:], dirs)
			c.Restart(3)
			c.Restart(4)
		}
		// countShards counts the shards that have the given number of voters on the new disks.
		countShards := func(newVoters int) (count int) {
			for _, s := range private.Of(c.Servers[0].Node()).ShardMap().Shards {
				if len(slices.DeleteFunc(slices.Clone(s.Voters), func(id uint64) bool { return id <= 5 })) == newVoters {
					count++
				}
			}
			return count
		}
		disks := slices.Clone(c.Dirs[3:])
		restartOn(t.TempDir(), t.TempDir())
		c.await("a voter on a new disk", func() bool { return countShards(1) > 0 })
		time.Sleep(20 * time.Second) // virtual time, for all moves
		if count := countShards(2); count > 0 {
			t.Fatalf("%d shards have two voters on the new disks, want 0", count)
		}

		restartOn(disks...)
		c.await("all voters on the original disks", func() bool { return countShards(0) == c.count && c.hasVoterCounts(6, 6, 6, 6, 6) })
		c.awaitOverview(0, "a healthy cluster", isHealthyAndSettled)
		c.incrementEachShard(2)
	})
}

func TestRemovedLeaderFinishesItsEffects(t *testing.T) {
	t.Parallel()
	type jobs struct{ Pending statemachine.Outbox[string] }
	submit := statemachine.Write("submit", func(s *jobs, m statemachine.Meta, job string) (string, error) {
		return s.Pending.Add(m, job), nil
	}).Key()
	// Each result submits the next job, so an effect is running whenever a leadership transfer is requested.
	work := statemachine.Effect("work", func(s *jobs) *statemachine.Outbox[string] { return &s.Pending },
		func(s *jobs, m statemachine.Meta, job string, _ struct{}, _ error) { s.Pending.Add(m, job) })
	nettest.Virtual(t, func(t *testing.T) {
		var keys sync.Map
		var runs atomic.Int64
		run := func(ctx context.Context, _ statemachine.Caller, key, _ string) (struct{}, error) {
			if _, repeated := keys.LoadOrStore(key, true); repeated {
				t.Errorf("effect %s ran twice", key)
			}
			runs.Add(1)
			select {
			case <-time.After(1234 * time.Millisecond):
			case <-ctx.Done():
			}
			return struct{}{}, ctx.Err()
		}
		c := start(t, server.Typed(func() *jobs { return new(jobs) }, submit, work.Bind(run)), 4, 1)
		if _, err := submit.Call(t.Context(), c.Servers[0], "job"); err != nil {
			t.Fatal(err)
		}
		n := c.Servers[0].Node()
		leader := n.Group(2).Leader()
		if err := private.Of(n).Decommission(t.Context(), leader, true); err != nil {
			t.Fatal(err)
		}
		c.await("the leader's removal", func() bool {
			s, ok := private.Of(n).ShardMap().Shard(2)
			return ok && !s.Lists(leader)
		})
		before := runs.Load()
		c.await("an effect on the next leader", func() bool { return runs.Load() > before })
	})
}
