package shards

import (
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/test/nettest"
)

// countRoles returns how many voters and leaders each node has in the first node's shard map. It returns nil during a move.
func (c *cluster) countRoles() (voters, leaders []int) {
	voters, leaders = make([]int, len(c.Servers)), make([]int, len(c.Servers))
	for _, s := range c.Servers[0].Node().ShardMap().Shards {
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
			t.Errorf("spreading the leaders took %v of virtual time", took)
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
			t.Errorf("the node was replaced after only %v", took)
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
			shards := c.Servers[0].Node().ShardMap().Shards
			return c.hasVoterCounts(2, 2, 2) && !shards[2].Lists(3) && !shards[3].Lists(3)
		})
		c.Kill(1) // every quorum now needs the new replicas
		c.incrementEachShard(2)
	})
}
