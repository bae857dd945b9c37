package drive

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/transport"
)

// TestOrderOfCommandsBesideADetour checks that commands do not overtake earlier ones on another route: either the newer commands
// wait, or the earlier ones end with an unknown outcome.
func TestOrderOfCommandsBesideADetour(t *testing.T) {
	c := newCutter(t)
	propose := func() *ended {
		e := &ended{}
		c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: e})
		c.work()
		return e
	}
	sent := func(kind transport.Kind) bool { return slices.Contains(c.sent, kind) }
	isUnknown := func(e *ended) bool { return e.n == 1 && errors.Is(e.call.Err, ErrUnknown) }
	passed := func() *ended {
		c.sent = nil
		c.detour.Store(3)
		e := propose()
		for ticks := 0; !sent(KindPass); ticks++ {
			if ticks > 5*c.Node.ElectionTicks {
				t.Fatal("the command goes nowhere")
			}
			c.tick(1)
		}
		return e
	}

	first := passed()
	c.follow()
	propose()
	c.tick(1)
	if first.n != 0 || sent(KindForward) {
		t.Fatal("the second command overtakes the first one")
	}
	for range c.Node.ElectionTicks {
		c.tick(1)
		c.follow() // otherwise this node may stand for election
	}
	c.Node.endForwards()
	c.tick(1)
	if !isUnknown(first) || !sent(KindForward) {
		t.Errorf("after an election timeout the first command has ended %d times; the second one was sent: %t", first.n, sent(KindForward))
	}

	forwarded := propose()
	c.tick(3 * c.Node.ElectionTicks) // the leader is silent
	if first = passed(); !isUnknown(forwarded) {
		t.Error("a command takes a detour while the leader may still receive the previous one")
	}

	c.lead()
	if !isUnknown(first) {
		t.Error("the node leads while a command on the detour may still come back to it")
	}
}

// TestRefusedCommandEndsTheDetour has the member on the detour lose the leader too. The node must look for another member, even
// if no caller wants a retry.
func TestRefusedCommandEndsTheDetour(t *testing.T) {
	for _, retry := range []bool{true, false} {
		f, d := newFake(t, 1, 2, 3)
		d.detour.Store(3)
		call := &Call{Group: d.Group, Payload: []byte("command"), Waiter: &ended{}, Retry: retry}
		if unsent := d.sendCalls(3, KindPass, []*Call{call}); len(unsent) != 0 || len(f.sent) != 1 {
			t.Fatal("the command was not sent")
		}
		reply := binary.LittleEndian.AppendUint64(nil, 1) // the first id
		if err := d.Node.HearReply(3, append(reply, 1, replyNotLeader, 0, 0)); err != nil {
			t.Fatal(err)
		}
		if via := d.detour.Load(); via != raft.None {
			t.Errorf("retry %t: the next commands go through node %d, which has no leader", retry, via)
		}
	}
}

// The member on the detour is elected and stays alive, but never replies to the commands sent through it. Newer commands do not
// wait for that reply.
func TestDetourThroughTheNextLeader(t *testing.T) {
	c := newCutter(t)
	c.detour.Store(2)
	first, second := &ended{}, &ended{}
	if unsent := c.sendCalls(2, KindPass, []*Call{{Group: c.Group, Payload: []byte("first"), Waiter: first}}); len(unsent) != 0 {
		t.Fatal("the command was not sent")
	}
	c.follow() // node 2
	c.Propose(&Call{Group: c.Group, Payload: []byte("second"), Waiter: second})
	c.work()
	for range c.Node.ElectionTicks + 1 {
		c.tick(1)
		c.Node.Peers.hear(2, 1)
		c.follow()
	}
	c.Node.endForwards()
	c.tick(1)
	if !slices.Contains(c.sent, KindForward) {
		t.Errorf("the second command still waits; the first one has ended %d times", first.n)
	}
}

// A member that was lost may start again with an older program, which takes no commands of others.
func TestLostMemberEndsTheDetour(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.detour.Store(3)
	d.LosePeer(2)
	if via := d.detour.Load(); via != 3 {
		t.Errorf("after the loss of another member the detour is %d", via)
	}
	d.LosePeer(3)
	if via := d.detour.Load(); via != raft.None {
		t.Errorf("the next commands go through node %d, which was lost", via)
	}
}

// The member on the detour is elected, and is slow to reply. What it was given waits as long as a forwarded command, and newer
// commands follow at once, by the same route. Under yet another leader they wait again.
func TestCommandPassedToTheNextLeaderIsLikeAForwardedOne(t *testing.T) {
	pass := func() (*cutter, *ended) {
		c, e := newCutter(t), &ended{}
		if unsent := c.sendCalls(2, KindPass, []*Call{{Group: c.Group, Payload: []byte("first"), Waiter: e}}); len(unsent) != 0 {
			t.Fatal("the command was not sent")
		}
		c.follow() // node 2
		return c, e
	}
	isForwarded := func(c *cutter) bool {
		c.sent = nil
		c.Propose(&Call{Group: c.Group, Payload: []byte("newer"), Waiter: &ended{}})
		c.work()
		return slices.Contains(c.sent, KindForward)
	}

	c, first := pass()
	if !isForwarded(c) {
		t.Error("a newer command waits, though it cannot overtake")
	}
	for first.n == 0 && c.Node.Peers.Ticks() < 10*c.Node.patience() {
		c.Node.Peers.now.Add(1)
		c.Node.Peers.hear(2, 1)
		c.Node.endForwards()
	}
	if got, want := c.Node.Peers.Ticks(), 2*c.Node.patience()+1; got != want {
		t.Errorf("the command was given up after %d ticks, want %d", got, want)
	}

	c, first = pass()
	c.hear(3, &pb.Message{Type: pb.MsgHeartbeat.Enum(), Term: new(uint64(6)), Commit: new(uint64(1))})
	if c.Leader.Load() != 3 {
		t.Fatal("node 3 does not lead")
	}
	if isForwarded(c) && first.n == 0 {
		t.Error("a newer command goes to node 3 while node 2 may still pass the first one on")
	}
}
