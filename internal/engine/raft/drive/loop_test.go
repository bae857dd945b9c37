package drive

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// While many groups are writing, leaders delay their messages for longer, so that each batch covers several entries.
func TestLoopHoldsMessagesLongerWhileManyGroupsWrite(t *testing.T) {
	f, d := newFake(t, 1)
	d.Node.BusyGroups = 2
	other := NewDriver(d.Group, d.loop)
	for _, writing := range [][]*Driver{{d, other}, {d, other}, {d}, {d}} {
		for _, d := range writing {
			d.loop.scheduleFlush(d)
		}
		d.loop.Flush()
	}
	if want := []time.Duration{commitDelay, busyDelay, busyDelay, commitDelay}; !slices.Equal(f.delays, want) {
		t.Errorf("flush delays = %v, want %v", f.delays, want)
	}
}

// The WAL writer's queue is full because the disk hangs or is full. The follower still forwards commands to the leader.
func TestStalledFollowerForwardsCommands(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.sent = nil
	c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: &recordingWaiter{}})
	c.work()
	if !slices.Contains(c.sent, KindForward) {
		t.Error("the command was not forwarded while the follower's WAL was stalled")
	}
}

// commandForNewLeader makes node 3 the leader of the next term, and proposes a command that this member forwards to it.
func (c *testMember) commandForNewLeader() *recordingWaiter {
	c.Post(Event{Kind: EventMessages, From: 3, Messages: []*pb.Message{{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(3)),
		To: new(uint64(1)), Term: new(uint64(6)), Commit: new(uint64(1))}}})
	c.work()
	command := &recordingWaiter{}
	c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: command})
	c.work()
	return command
}

// The leader changes while the follower's disk hangs. The new leader gets the full forwarding timeout.
func TestStalledFollowerForwardsToNewLeader(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.Node.Peers.now.Add(c.Node.forwardTimeoutTicks())
	command := c.commandForNewLeader()
	c.Node.expireForwards()
	if command.n != 0 || !slices.Contains(c.sent, KindForward) {
		t.Errorf("sent %v with %d completions, want a forwarded command that is still pending", c.sent, command.n)
	}
}

// A leader that was elected while the follower's disk hangs misses a few heartbeats. The command must not time out sooner than
// it would if the follower could publish the new leader.
func TestStalledFollowerToleratesLateHeartbeats(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.Node.Peers.now.Add(1)
	c.Node.Peers.recordHeartbeat(3, 1)
	command := c.commandForNewLeader()
	c.Node.Peers.now.Add(int64(c.Node.ElectionTicks))
	c.Node.expireForwards()
	if command.n != 0 || !slices.Contains(c.sent, KindForward) {
		t.Errorf("sent %v with %d completions, want a forwarded command that is still pending", c.sent, command.n)
	}
	c.Node.Peers.now.Add(int64(c.Node.ElectionTicks))
	c.Node.expireForwards()
	if command.n != 1 {
		t.Errorf("the command completed %d times after the new leader fell silent, want 1", command.n)
	}
}
