package drive

import (
	"errors"
	"fmt"
	"testing"
)

// A command that was surely not applied, because the node that was asked has no part in the group, is not told as one of
// unknown fate: its asker tries again with another leader.
func TestReplyOfANodeThatIsNoMember(t *testing.T) {
	for _, class := range []error{ErrRemoved, ErrNotAdded, ErrRefused} {
		if reply := replyOf(fmt.Errorf("%w: group 1", class)); !isNotLeaderReply(reply) {
			t.Errorf("%v is told as outcome %d", class, reply)
		}
	}
	if reply := replyOf(UnknownOutcome(ErrRemoved.Error())); reply != replyUnknown {
		t.Errorf("unknown is told as outcome %d", reply)
	}
}

// Each error keeps its class on the way back to the node that has forwarded a command.
func TestRepliesKeepTheClassOfAnError(t *testing.T) {
	for _, v := range errorTable {
		if v.reply <= replyNotLeader {
			continue
		}
		sent := fmt.Errorf("%w: because", v.err)
		if got := leaderError(replyOf(sent), sent.Error()); errors.Unwrap(got) != v.err {
			t.Errorf("%v comes back as %v", v.err, got)
		}
	}
}

// forwardOne forwards a command to node 2.
func forwardOne(f *fake, d *Driver) (*Call, *ended) {
	e := &ended{}
	c := &Call{Group: d.Group, Payload: []byte("command"), Waiter: e}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 0 {
		f.t.Fatal("the command was not sent")
	}
	return c, e
}

// A leader may take as long as a sync of its log may: a follower that gives a forwarded command up before does not know
// what became of it.
func TestForwardedCommandHasTheTimeOfASync(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.Leader.Store(2)
	_, e := forwardOne(f, d)
	for range 99 { // five election timeouts for the sync under way, and as many for that of the command
		d.Node.Peers.now.Add(1)
		d.Node.Peers.recordHeartbeat(2, 1)
		d.Node.expireForwards()
	}
	if e.n != 0 {
		t.Fatal("a command was given up while the log of the leader had time")
	}
	for range 3 {
		d.Node.Peers.now.Add(1)
		d.Node.Peers.recordHeartbeat(2, 1)
		d.Node.expireForwards()
	}
	if e.n != 1 || !errors.Is(e.call.Err, ErrUnknown) {
		t.Error("a command waits for ever")
	}
}

// What was forwarded to a leader that has fallen silent does not wait for as long.
func TestForwardedCommandOfASilentLeader(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.Leader.Store(2)
	d.Node.Peers.recordHeartbeat(2, 1)
	_, e := forwardOne(f, d)
	for range 2*d.Node.ElectionTicks - 1 {
		d.Node.Peers.now.Add(1)
		d.Node.expireForwards()
	}
	if e.n != 0 {
		t.Fatal("a command was given up too early")
	}
	d.Node.Peers.now.Add(1)
	d.Node.expireForwards()
	if e.n != 1 {
		t.Error("a command waits for a silent leader")
	}
}

// A command that cannot be sent is the caller's again.
func TestCommandThatCannotBeForwarded(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.refuse = true
	c := &Call{Group: d.Group, Waiter: &ended{}}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 1 || unsent[0] != c {
		t.Errorf("%v were not sent, want the command", unsent)
	}
}

// The loss of the leader may end commands while they are being sent, and their memory serves others from then on.
func TestCommandsEndWhileTheyAreForwarded(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.refuse = true
	e := &ended{}
	c := &Call{Group: d.Group, Payload: []byte("command"), Waiter: e}
	f.onSend = func() {
		d.Node.FailForwards(2)
		c.Payload = nil
	}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 0 {
		t.Error("a command that has ended is the caller's again")
	}
	if e.n != 1 {
		t.Errorf("the command has ended %d times, want once", e.n)
	}
}

// A read that another node has forwarded may wait for an index that this node never applies, because it was removed before.
// The node that has asked gives up without a word.
func TestForwardedReadIsGivenUp(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	asker := &Call{Level: Level{Index: 7}}
	payload := appendQuery([]byte{1, 0, 0, 0, 0, 0, 0, 0, 1}, asker)
	frame, err := d.Node.readFrame(d.Group, 1, 2, KindQuery, payload)
	if err != nil {
		t.Fatal(err)
	}
	read := frame.calls[0]
	d.Node.Peers.now.Add(2 * d.Node.forwardTimeoutTicks())
	if read.Withdrawn() {
		t.Error("a read is given up while the node that has forwarded it waits")
	}
	d.Node.Peers.now.Add(1)
	if !read.Withdrawn() {
		t.Error("a read waits for ever")
	}
}
