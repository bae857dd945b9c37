package node_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
)

// TestLeaderWhoseMachineHangs: a state machine that does not return stops only its own node.
func TestLeaderWhoseMachineHangs(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		hung, other := c.leader(), c.follower()
		release := node.HoldMachine(c.groups[hung])
		defer release()
		call := c.groups[other].Go(number(1)) // the leader commits it, and answers no caller
		c.within("another member leads", func() bool {
			leader := c.groups[other].Status().Leader
			return leader != 0 && leader != hung
		})
		if _, err := c.groups[other].Propose(background(t), number(1)); err != nil {
			t.Errorf("a command under the next leader: %v", err)
		}
		if err := c.groups[hung].Ready(); err == nil || !strings.Contains(err.Error(), "has been blocked") {
			t.Errorf("the node whose state machine hangs says of its group %v", err)
		}
		release()
		if _, err := call.Wait(background(t)); err != nil {
			t.Errorf("the command that the machine was held up before: %v", err)
		}
	})
}

// TestHungMachineTakesNoLeadership: two members whose state machines hang do not hand the leadership to each
// other while a third one could answer.
func TestHungMachineTakesNoLeadership(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered() // a member with a change to apply stands for no election anyway
		leader, hung := c.leader(), c.follower()
		defer node.HoldMachine(c.groups[hung])()
		if _, err := c.groups[leader].Propose(background(t), number(1)); err != nil {
			t.Fatal(err)
		}
		c.within("the node says that its state machine hangs", func() bool { return c.groups[hung].Ready() != nil })
		if err := c.groups[leader].TransferLeadership(background(t), hung); !errors.Is(err, node.ErrTransferFailed) {
			t.Errorf("the transfer to the node whose state machine hangs ended with %v", err)
		}
		if now := c.groups[leader].Status().Leader; now == hung {
			t.Error("the node whose state machine hangs leads")
		}
	})
}

// The only voter cannot be replaced without its knowledge. It refuses a change at once that makes no sense, also while its state
// machine writes a snapshot.
func TestOnlyVoterNeedsNoConfirmation(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		release := node.HoldMachine(c.groups[1])
		defer release()
		if _, err := c.groups[1].ChangeMembership(background(t), node.Change{Promote: []uint64{9}}, nil); !errors.Is(err, node.ErrInvalidChange) {
			t.Errorf("the change ends with %v, want ErrInvalidChange", err)
		}
	})
}
