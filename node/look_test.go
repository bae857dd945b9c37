package node_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// stuck is a sum that does not come back from the command "wait" until it is told to.
type stuck struct {
	sum
	entered, leave chan struct{}
}

func (s *stuck) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	if string(command) == "wait" {
		close(s.entered)
		<-s.leave
	}
	return s.sum.Apply(meta, command)
}

// A leader that has applied nothing of its own term may know less of the members than the one before it
// has told, so no change is decided on what it says. Leadership can be handed to it, and on.
func TestNewLeaderTellsTheMembersWhenItKnows(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.registered() // or that change may wait after the command, and a member with one to apply does not campaign
		late := c.follower()
		c.stop(late)
		machine := &stuck{entered: make(chan struct{}), leave: make(chan struct{})}
		letGo := sync.OnceFunc(func() { close(machine.leave) })
		defer letGo() // or its node could not stop
		g, err := c.open(late).StartGroup(1, machine)
		if err != nil {
			t.Fatal(err)
		}
		c.groups[late] = g
		c.ready()
		at := c.groups[late%3+1]
		if _, err := at.Propose(background(t), []byte("wait")); err != nil {
			t.Fatal(err)
		}
		<-machine.entered
		nothing := node.Change{Remove: []uint64{9}}
		if err := at.TransferLeadership(background(t), late); err != nil {
			t.Fatal(err)
		}
		c.within("the node that asks knows the new leader", func() bool { return at.Leader() == late })
		ctx, cancel := context.WithTimeout(t.Context(), 20*c.options.Tick)
		defer cancel()
		if _, err := at.ChangeMembership(ctx, nothing, nil); !errors.Is(err, context.DeadlineExceeded) || at.Leader() != late {
			t.Errorf("the change ended with %v, and node %d leads", err, at.Leader())
		}
		letGo()
		if _, err := at.ChangeMembership(background(t), nothing, nil); err != nil {
			t.Error(err)
		}
	})
}
