package node_test

import (
	"testing"

	"github.com/connectraft/connect/node"
)

// TestFullDiskOfTheLeaderStopsNobody: a leader without room for commands leaves them to a member that has
// some, also when the group rests.
func TestFullDiskOfTheLeaderStopsNobody(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		other := c.follower()
		c.within("the follower rests", func() bool { return c.groups[other].Status().Resting }) // an append would tell of room
		node.FillDisk(c.nodes[other])
		if err := c.groups[other].Ready(); err == nil {
			t.Error("a follower that cannot log what it gets is ready")
		}
		c.add(c.leader(), 1) // there is room again
		c.within("the follower is ready again", func() bool { return c.groups[other].Ready() == nil })
		full := c.leader()
		c.within("the group rests", func() bool { return c.groups[full].Status().Resting })
		node.FillDisk(c.nodes[full])
		c.within("another member leads", func() bool {
			leader := c.groups[full].Status().Leader
			return leader != 0 && leader != full
		})
		if _, err := c.groups[full].Propose(background(t), number(1)); err != nil {
			t.Errorf("a command by way of the member whose disk is full: %v", err)
		}
	})
}

// TestFullDiskOfTheLeaderAndAVoterThatFails: a voter that does not take over is not the last one to be
// asked for a long time.
func TestFullDiskOfTheLeaderAndAVoterThatFails(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		full := c.leader()
		c.within("the group rests", func() bool { return c.groups[full].Status().Resting })
		defer node.HoldLog(c.nodes[full%3+1])() // the first one to be asked cannot vote for itself
		node.FillDisk(c.nodes[full])
		begin := node.Ticks(c.nodes[full])
		c.within("another member leads", func() bool {
			leader := c.groups[full].Status().Leader
			return leader != 0 && leader != full
		})
		if took := node.Ticks(c.nodes[full]) - begin; took > 20*electionTicks {
			t.Errorf("another member leads after %d ticks, an election timeout is %d", took, electionTicks)
		}
	})
}
