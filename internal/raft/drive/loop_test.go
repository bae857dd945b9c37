package drive

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// While many groups write, what their leaders hold back waits for longer, so that it serves several entries.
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
		t.Errorf("messages were held back for %v, want %v", f.delays, want)
	}
}

// TestCommandsOfAFollowerWithoutRoom has the log writer take nothing, because the disk hangs or is full. The leader gets the
// commands of this member all the same.
func TestCommandsOfAFollowerWithoutRoom(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.sent = nil
	c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: &ended{}})
	c.work()
	if !slices.Contains(c.sent, KindForward) {
		t.Error("the command waits for the disk of a member that does not lead")
	}
}

// commandForNewLeader has node 3 lead the next term, and returns a command that this member passes on to it.
func (c *testMember) commandForNewLeader() *ended {
	c.Post(Event{Kind: EventMessages, From: 3, Messages: []*pb.Message{{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(3)),
		To: new(uint64(1)), Term: new(uint64(6)), Commit: new(uint64(1))}}})
	c.work()
	command := &ended{}
	c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: command})
	c.work()
	return command
}

// TestNewLeaderOfAFollowerWithoutRoom has the leader change while the disk hangs. The new one has as much time to reply as any other.
func TestNewLeaderOfAFollowerWithoutRoom(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.Node.Peers.now.Add(c.Node.forwardTimeoutTicks())
	command := c.commandForNewLeader()
	c.Node.expireForwards()
	if command.n != 0 || !slices.Contains(c.sent, KindForward) {
		t.Errorf("%v were sent, and the command ends %d times before the new leader can reply", c.sent, command.n)
	}
}

// TestNewLeaderOfAFollowerWithoutRoomLags has the leader that was elected while the disk hangs miss a few beats. The command is
// with the one that leads, so it does not end sooner than it would if this member could publish the leader.
func TestNewLeaderOfAFollowerWithoutRoomLags(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.loop.queuedAppends.Store(c.loop.queuedAppendsMax)
	c.Node.Peers.now.Add(1)
	c.Node.Peers.recordHeartbeat(3, 1)
	command := c.commandForNewLeader()
	c.Node.Peers.now.Add(int64(c.Node.ElectionTicks))
	c.Node.expireForwards()
	if command.n != 0 || !slices.Contains(c.sent, KindForward) {
		t.Errorf("%v were sent, and the command ends %d times while the new leader lags", c.sent, command.n)
	}
	c.Node.Peers.now.Add(int64(c.Node.ElectionTicks))
	c.Node.expireForwards()
	if command.n != 1 {
		t.Errorf("the command ends %d times when the new leader is silent, want 1", command.n)
	}
}
