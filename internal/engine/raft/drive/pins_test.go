package drive

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// grow fills the log of group 1 with 1,000-byte entries, from index 2 to last.
func (f *fake) grow(last uint64) {
	f.t.Helper()
	u := wal.Update{Group: 1, State: &wal.State{Term: 1}, Mark: &wal.Mark{Index: 1, Term: 1, ConfState: &pb.ConfState{}}}
	for index := uint64(2); index <= last; index++ {
		u.Entries = append(u.Entries, &pb.Entry{Index: &index, Term: new(uint64(1)), Data: make([]byte, 1000)})
	}
	if err := f.Append(u); err != nil {
		f.t.Fatal(err)
	}
}

// The log is compacted up to the older snapshot, unless a peer that is receiving a snapshot pins earlier entries within its budget.
func TestPinnedLogIsBounded(t *testing.T) {
	const kib = 1 << 10
	for _, test := range []struct {
		name  string
		held  []retention
		first uint64
	}{
		{"no pins", nil, 81},
		{"one pin", []retention{{index: 40, budget: 200 * kib}}, 41},
		{"two pins", []retention{{index: 30, budget: 200 * kib}, {index: 40, budget: 200 * kib}}, 31},
		{"pin after the compaction index", []retention{{index: 90, budget: 1}}, 81},
		{"a peer is over its budget", []retention{{index: 40, budget: 50 * kib}}, 81},
		{"one of two is over its budget", []retention{{index: 30, budget: 50 * kib}, {index: 40, budget: 50 * kib}}, 41},
		{"two pins of one snapshot are over budget", []retention{{index: 40, budget: 50 * kib}, {index: 40, budget: 50 * kib}}, 81},
		{"a small snapshot and a large one", []retention{{index: 40, budget: 50 * kib}, {index: 40, budget: 200 * kib}}, 41},
	} {
		t.Run(test.name, func(t *testing.T) {
			f, d := newFake(t, 1)
			f.grow(100)
			d.Snapshots.compactUpTo.Store(80)
			d.Snapshots.pinned.Store(&test.held)
			d.Snapshots.compact()
			if first := d.RaftLog().FirstIndex(); first != test.first {
				t.Errorf("FirstIndex() = %d, want %d", first, test.first)
			}
			// A pin whose entries are already compacted has no effect.
			d.Snapshots.compactUpTo.Store(95)
			d.Snapshots.pinned.Store(&[]retention{{index: test.first - 2, budget: 200 * kib}})
			d.Snapshots.compact()
			if first := d.RaftLog().FirstIndex(); first != 96 {
				t.Errorf("FirstIndex() = %d, want 96 despite the obsolete pin", first)
			}
		})
	}
}

// TestLogIsKeptForReaders checks that the log keeps the entries after each recent request of a reader.
func TestLogIsKeptForReaders(t *testing.T) {
	f, d := newFake(t, 1)
	f.grow(100)
	retentionTicks := int64(minReaderRetention / d.Node.Tick) // far more than lostPinTimeouts
	for _, step := range []struct {
		after  uint64 // the index of a request; 0 = no request
		ticks  int64  // ticks that elapse after the request
		oldest uint64
		first  uint64 // the first index of the log afterwards
	}{
		{20, 0, 40, 21},
		{30, 1, 50, 21}, // another reader, or the same one, which may request the entries after 20 again
		{20, 1, 60, 21},
		{70, retentionTicks - 1, 80, 21},
		{0, 1, 85, 71},
		{0, 1, 90, 91},
	} {
		if step.after != 0 {
			d.Snapshots.RetainLog(step.after)
		}
		d.Node.Peers.now.Add(step.ticks)
		d.Snapshots.compactUpTo.Store(step.oldest)
		d.Snapshots.compact()
		if first := d.RaftLog().FirstIndex(); first != step.first {
			t.Errorf("%+v: FirstIndex() = %d, want step.first", step, first)
		}
	}
}

// An interrupted transfer resumes with the same snapshot, as long as the peer can catch up from it.
func TestInterruptedTransferResumesItsSnapshot(t *testing.T) {
	members := &pb.ConfState{Voters: []uint64{1, 2}}
	snapshot := func(index uint64) *pb.Snapshot {
		return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &index, Term: new(uint64(1)), ConfState: members}}
	}
	broken := pin{state: pinSendFailed, snapshot: snapshot(40), index: 40}
	sending, sent := broken, broken
	sending.state, sent.state = pinSending, pinCatchingUp
	joined := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	for _, test := range []struct {
		name    string
		pins    pins
		members *pb.ConfState
		change  func(*Driver)
		want    uint64
	}{
		{"no transfer", nil, members, nil, 0},
		{"interrupted", pins{2: broken}, members, nil, 40},
		{"in progress", pins{2: sending}, members, nil, 0},
		{"completed", pins{2: sent}, members, nil, 0},
		{"two interrupted transfers", pins{2: broken, 3: {state: pinSendFailed, snapshot: snapshot(30), index: 30}}, members, nil, 30},
		{"a member has joined since", pins{2: broken}, joined, nil, 0},
		{"the file is corrupt", pins{2: broken}, members, func(d *Driver) { d.Snapshots.MarkCorrupt(40) }, 0},
		{"the following entries are compacted", pins{2: broken}, members, func(d *Driver) { d.Snapshots.compactLog(50) }, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			f, d := newFake(t, 1)
			f.grow(100)
			d.conf.Store(test.members)
			d.pins = test.pins
			if test.change != nil {
				test.change(d)
			}
			if got := d.resumableSnapshot().GetMetadata().GetIndex(); got != test.want {
				t.Errorf("resumable snapshot index = %d, want %d", got, test.want)
			}
		})
	}
}

// sender records the snapshot transfers that the driver starts.
type sender struct {
	*fake
	callbacks []func(error)
}

func (s *sender) SendSnapshot(_ uint64, _ *pb.Message, ended func(error)) {
	s.callbacks = append(s.callbacks, ended)
}

// receiveMessage delivers a raft message from a peer.
func (c *testMember) receiveMessage(from uint64, m *pb.Message) {
	m.From, m.To = &from, new(uint64(1))
	c.Post(Event{Kind: EventMessages, From: from, Messages: []*pb.Message{m}})
	c.work()
	c.persist()
}

// leadWithEmptyFollower makes this node the leader while node 3 has an empty log and needs a snapshot.
func (c *testMember) leadWithEmptyFollower() {
	c.lead()
	status := c.core.Status()
	c.Snapshots.newest.Store(&snap.Manifest{Meta: snap.Meta{Group: 1, Index: c.Applier.Applied(), Term: status.Term,
		ConfState: c.core.Members()}})
	c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: new(status.Term), Index: new(status.LastIndex - 1),
		Reject: new(true), RejectHint: new(uint64(0))})
}

// The leader backs off if a peer rejects each snapshot immediately, as a peer with a full disk does.
func TestFailedTransfersBackOff(t *testing.T) {
	c := newTestMember(t)
	s := &sender{fake: c.fake}
	c.Group.SnapshotSender = s
	c.leadWithEmptyFollower()
	ended := 0
	for range 6 * c.Node.ElectionTicks {
		for ; ended < len(s.callbacks); ended++ {
			s.callbacks[ended](errors.New("the disk is full"))
			c.work()
		}
		c.receiveMessage(3, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: new(c.core.Status().Term)})
		c.receiveMessage(2, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: new(c.core.Status().Term)})
		c.tick(1)
	}
	if ended < 5 || ended > 12 {
		t.Errorf("the snapshot was sent %d times in 6 election timeouts, want 5 to 12", ended)
	}
}

// A node is re-elected while a snapshot transfer from its earlier term is still running. That transfer's result must not affect
// the current one.
func TestResultOfEarlierTransferIsIgnored(t *testing.T) {
	c := newTestMember(t)
	s := &sender{fake: c.fake}
	c.Group.SnapshotSender = s
	c.leadWithEmptyFollower()
	if len(s.callbacks) != 1 {
		t.Fatalf("%d snapshots are sent, want 1", len(s.callbacks))
	}
	c.receiveMessage(2, &pb.Message{Type: pb.MsgHeartbeat.Enum(), Term: new(c.core.Status().Term + 1)})
	if c.IsLeader() {
		t.Fatal("the node is still the leader")
	}
	c.leadWithEmptyFollower()
	if len(s.callbacks) != 2 {
		t.Fatalf("%d snapshots are sent in two terms, want 2", len(s.callbacks))
	}
	current := c.pins[3]
	s.callbacks[0](errors.New("the connection broke"))
	c.work()
	for range 3 {
		c.receiveMessage(3, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: new(c.core.Status().Term)})
		c.tick(1)
	}
	if len(s.callbacks) != 2 {
		t.Errorf("%d snapshots were sent in this term, want 1", len(s.callbacks)-1)
	}
	if p := c.pins[3]; p.state != pinSending || p.snapshotIndex() != current.snapshotIndex() {
		t.Errorf("pin has snapshot index %d and state %d, want %d and pinSending", p.snapshotIndex(), p.state, current.snapshotIndex())
	}
}

// Two transfers fail because their files are unreadable. Neither snapshot is sent again.
func TestCorruptSnapshotsAreNotResent(t *testing.T) {
	c := newTestMember(t)
	s := &sender{fake: c.fake}
	c.Group.SnapshotSender = s
	c.lead()
	for i, index := range []uint64{40, 60} {
		c.sendSnapshot(uint64(2+i), &pb.Message{Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &index,
			Term: new(uint64(1)), ConfState: c.core.Members()}}})
	}
	for i, index := range []uint64{40, 60} {
		c.Snapshots.MarkCorrupt(index)
		s.callbacks[i](snap.ErrNotFound)
		c.work()
	}
	if again := c.resumableSnapshot(); again != nil {
		t.Errorf("the snapshot of index %d is sent again", again.GetMetadata().GetIndex())
	}
}

// A peer acknowledges entries after its snapshot and dies before the leader's next tick. The acknowledgement does not show that
// it is back, so its pin expires.
func TestPinOfAPeerThatDiesAfterAnAcknowledgementExpires(t *testing.T) {
	c := newTestMember(t)
	s := &sender{fake: c.fake}
	c.Group.SnapshotSender, c.peers = s, []uint64{2, 3}
	c.lead()
	status := c.core.Status()
	c.Snapshots.compactUpTo.Store(100) // the peer is far behind
	c.sendSnapshot(3, &pb.Message{Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(status.LastIndex - 1)}}})
	s.callbacks[0](nil)
	c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: &status.Term, Index: &status.LastIndex})
	c.peers = []uint64{2}
	c.PeerDisconnected(3)
	c.work()
	for range (lostPinTimeouts + 1) * c.Node.ElectionTicks {
		c.receiveMessage(2, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: &status.Term})
		c.tick(1)
	}
	if !c.IsLeader() || len(c.pins) != 0 {
		t.Errorf("IsLeader() = %t, pins = %+v; want true and none", c.IsLeader(), c.pins)
	}
}
