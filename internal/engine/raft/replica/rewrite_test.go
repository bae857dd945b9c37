package replica_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

type systemCommand struct{ command }

func (c *systemCommand) Command() replica.Command {
	return replica.Command{System: true, Data: []byte(c.data)}
}

func (c *systemCommand) Prepare(command replica.Command) replica.Command {
	command.Data = []byte("prepared")
	return command
}

// electWithSlowApply elects node 1, whose state machine does not acknowledge entries until catchUp is called.
func electWithSlowApply(t *testing.T) (c *cluster, catchUp func()) {
	c = newCluster(t)
	c.begin(1, 1, 2, 3)
	c.stuck = 1
	var unapplied []*replica.Apply
	c.onStuck = func(a *replica.Apply) { unapplied = append(unapplied, a) }
	c.elect(1)
	return c, func() {
		c.stuck = 0
		for _, a := range unapplied {
			for _, m := range a.Done {
				c.cores[1].Ack(m)
			}
		}
		c.cores[1].Applied(c.mono)
		c.settle()
	}
}

// A new leader holds a system command until its state machine has caught up. Later commands wait too, which preserves their order.
// All of them resume without a tick.
func TestNewLeaderRewritesSystemCommandAfterCatchingUp(t *testing.T) {
	c, catchUp := electWithSlowApply(t)
	system := &systemCommand{command{data: "?"}}
	c.cores[1].Propose([]replica.Proposal{&command{data: "a"}, system, &command{data: "b"}})
	c.settle()
	c.cores[1].Tick()
	c.settle()
	if got := c.applied[2]; !slices.Equal(got, []string{"a"}) || system.took {
		t.Fatalf("before the leader has caught up: applied = %q, system command claimed = %v; want [a], false", got, system.took)
	}
	catchUp()
	if got, want := c.applied[2], []string{"a", "prepared", "b"}; !slices.Equal(got, want) {
		t.Errorf("applied %q, want %q", got, want)
	}
}

func TestHeldSystemCommandGoesToTheNextLeader(t *testing.T) {
	c, _ := electWithSlowApply(t)
	held := []replica.Proposal{&systemCommand{command{data: "?"}}, &command{data: "a"}}
	c.cores[1].Propose(slices.Clone(held))
	c.settle()
	c.cut[1] = true
	leader := c.electOneOf(2, 3)
	c.cut[1] = false
	c.cores[leader].Tick()
	c.settle()
	if !slices.Equal(c.forward[1], held) {
		t.Errorf("%d commands are forwarded, want both in order", len(c.forward[1]))
	}
}
