package drive

import (
	"errors"
	"fmt"
	"testing"
)

// A node outside the group has definitely not applied a forwarded command. It replies "not leader" rather than "unknown", so
// that the sender retries with another leader.
func TestNonMemberRepliesNotLeader(t *testing.T) {
	for _, class := range []error{ErrRemoved, ErrNotAdded, ErrRefused} {
		if reply := replyOf(fmt.Errorf("%w: group 1", class)); !isNotLeaderReply(reply) {
			t.Errorf("replyOf(%v) = %d, want a not-leader reply", class, reply)
		}
	}
	if reply := replyOf(UnknownOutcome(ErrRemoved.Error())); reply != replyUnknown {
		t.Errorf("replyOf(unknown outcome) = %d, want replyUnknown", reply)
	}
}

// An error keeps its class when it is returned to the forwarding node.
func TestRepliesKeepTheClassOfAnError(t *testing.T) {
	for _, v := range errorTable {
		if v.reply <= replyNotLeader {
			continue
		}
		sent := fmt.Errorf("%w: because", v.err)
		if got := leaderError(replyOf(sent), sent.Error()); errors.Unwrap(got) != v.err {
			t.Errorf("%v was decoded as %v", v.err, got)
		}
	}
}

// forwardOne forwards a command to node 2.
func forwardOne(f *fake, d *Driver) (*Call, *recordingWaiter) {
	e := &recordingWaiter{}
	c := &Call{Group: d.Group, Payload: []byte("command"), Waiter: e}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 0 {
		f.t.Fatal("the command was not sent")
	}
	return c, e
}

// The forwarding timeout must allow for the leader's fsync. A follower that timed out earlier would report an unknown outcome.
func TestForwardTimeoutAllowsForFsync(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.Leader.Store(2)
	_, e := forwardOne(f, d)
	for range 99 { // five election timeouts for the fsync in progress, and five for the command's own
		d.Node.Peers.now.Add(1)
		d.Node.Peers.recordHeartbeat(2, 1)
		d.Node.expireForwards()
	}
	if e.n != 0 {
		t.Fatal("the command timed out before the leader's fsync limit")
	}
	for range 3 {
		d.Node.Peers.now.Add(1)
		d.Node.Peers.recordHeartbeat(2, 1)
		d.Node.expireForwards()
	}
	if e.n != 1 || !errors.Is(e.call.Err, ErrUnknown) {
		t.Error("the command did not time out with ErrUnknown")
	}
}

// A command that was forwarded to a silent leader times out sooner.
func TestForwardTimeoutWithSilentLeader(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.Leader.Store(2)
	d.Node.Peers.recordHeartbeat(2, 1)
	_, e := forwardOne(f, d)
	for range 2*d.Node.ElectionTicks - 1 {
		d.Node.Peers.now.Add(1)
		d.Node.expireForwards()
	}
	if e.n != 0 {
		t.Fatal("the command timed out too early")
	}
	d.Node.Peers.now.Add(1)
	d.Node.expireForwards()
	if e.n != 1 {
		t.Error("the command did not time out, although the leader is silent")
	}
}

// A command that cannot be sent is returned to the caller.
func TestCommandThatCannotBeForwarded(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.disconnected = true
	c := &Call{Group: d.Group, Waiter: &recordingWaiter{}}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 1 || unsent[0] != c {
		t.Errorf("unsent = %v, want the command", unsent)
	}
}

// Losing the leader may complete commands while they are being sent, after which their memory is reused.
func TestCommandCompletesWhileBeingForwarded(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.disconnected = true
	e := &recordingWaiter{}
	c := &Call{Group: d.Group, Payload: []byte("command"), Waiter: e}
	f.onSend = func() {
		d.Node.FailForwards(2)
		c.Payload = nil
	}
	if unsent := d.sendCalls(2, KindForward, []*Call{c}); len(unsent) != 0 {
		t.Error("a completed command was returned as unsent")
	}
	if e.n != 1 {
		t.Errorf("the command completed %d times, want once", e.n)
	}
}

// A forwarded read may wait for an index that this node never applies, because it has been removed. The sender times out without
// canceling the read.
func TestForwardedReadExpires(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	call := &Call{Level: Level{Index: 7}}
	payload := appendQuery([]byte{1, 0, 0, 0, 0, 0, 0, 0, 1}, call)
	frame, err := d.Node.readFrame(d.Group, 1, 2, KindQuery, payload)
	if err != nil {
		t.Fatal(err)
	}
	read := frame.calls[0]
	d.Node.Peers.now.Add(2 * d.Node.forwardTimeoutTicks())
	if read.Withdrawn() {
		t.Error("the read expired while its sender was still waiting")
	}
	d.Node.Peers.now.Add(1)
	if !read.Withdrawn() {
		t.Error("the read did not expire")
	}
}
