package drive

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// testMember is a member of three whose state machine cannot be frozen.
type testMember struct {
	*fake
	*Driver
	store *memSnapshots
}

func newTestMember(t *testing.T) *testMember {
	t.Helper()
	f, d := newFake(t, 1, 2, 3)
	d.Node.SnapshotEntries = 10
	c := &testMember{f, d, &memSnapshots{}}
	d.Snapshots.Store = c.store
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	c.work()
	return c
}

// work makes the turns and the tasks that are due.
func (c *testMember) work() {
	for range 3 {
		in := c.inbox.Take()
		c.Driver.Step(&in)
		tasks := c.tasks
		c.tasks = nil
		for _, task := range tasks {
			c.Applier.Do(task)
		}
	}
}

// tick lets so many ticks pass.
func (c *testMember) tick(n int) {
	for range n {
		c.Node.Peers.now.Add(1)
		c.Driver.tick(false)
		c.work()
	}
}

func (c *testMember) apply(entries int) {
	for range entries {
		index := c.Applier.Applied() + 1
		c.Applier.Do(Task{apply: &replica.Apply{Entries: []*pb.Entry{{Index: &index, Term: new(uint64(1))}}}})
	}
	c.work()
}

// follow makes the member follow node 2.
func (c *testMember) follow() {
	heartbeat := &pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(5)),
		Commit: new(uint64(1))}
	c.Post(Event{Kind: EventMessages, From: 2, Messages: []*pb.Message{heartbeat}})
	c.work()
}

func (c *testMember) asks() bool {
	notes := c.notes
	c.notes = nil
	return slices.ContainsFunc(notes, func(n told) bool { return n.to == 2 && n.Kind == permitRequest })
}

// A leader of an earlier release answers nothing, so the snapshot is written when the budget of the log was used up twice.
func TestStandstillWithoutAnswer(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.apply(10)
	c.tick(2)
	if !c.asks() || len(c.store.list) != 0 {
		t.Fatalf("the member asks nobody, or has written %d snapshots", len(c.store.list))
	}
	for range 3 {
		c.follow()
		c.tick(9)
	}
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written while the log has room")
	}
	if !slices.Contains(c.told(), SnapshotDeferred) {
		t.Error("no event says that the snapshot is put off")
	}
	c.apply(10)
	c.follow()
	c.tick(1)
	if len(c.store.list) != 1 {
		t.Errorf("%d snapshots were written, want 1", len(c.store.list))
	}
}

// A member that the leader has wait goes on for longer, and writes when it is permitted.
func TestStandstillWithPermit(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.apply(10 * (intervalsQueued - 1))
	for range 30 {
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitWait, Term: 5})
		c.tick(1)
	}
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written out of turn")
	}
	c.HandlePermitMessage(3, PermitMessage{Kind: permitGrant, Term: 5})
	c.tick(1)
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written with the permit of a node that does not lead")
	}
	// Its first read has no answer: the member waits for it, but not for ever.
	for ticks := 0; len(c.store.list) == 0 && ticks < 2*c.Node.ElectionTicks; ticks++ {
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitGrant, Term: 5})
		c.tick(1)
	}
	if len(c.store.list) != 1 {
		t.Fatalf("%d snapshots were written, want 1", len(c.store.list))
	}
	c.notes = nil
	c.tick(1)
	if !slices.ContainsFunc(c.notes, func(n told) bool { return n.to == 2 && n.Kind == permitRelease && n.SnapshotIndex != 0 }) {
		t.Errorf("the member has told %v, and not that its turn is over", c.notes)
	}
}

// Where nothing stands still for long, nobody is asked.
func TestShortStandstillNeedsNoPermit(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.blockingSnapshot.duration.Store(int64(c.Node.shortPause()) - 1)
	c.apply(10)
	if len(c.store.list) != 1 || c.asks() {
		t.Errorf("%d snapshots were written, want 1 at once", len(c.store.list))
	}
}

// While the state machine writes, the member takes no leadership.
func TestNoLeadershipDuringAStandstill(t *testing.T) {
	c := newTestMember(t)
	handed := &pb.Message{Type: pb.MsgTimeoutNow.Enum()}
	if c.declinesTransfer(handed) {
		t.Error("the member declines although it writes nothing")
	}
	c.blockingSnapshot.phase.Store(phaseWriting)
	if !c.declinesTransfer(handed) || !c.hasSnapshotWork() {
		t.Error("the member takes a leadership, or rests, while it writes a snapshot")
	}
}

// A snapshot is wanted, and the leader has the group quiesce before the next tick. Without ticks nobody would ask for the permit.
func TestDueSnapshotKeepsTheGroupAwake(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.RequestSnapshot(func(uint64, error) {})
	c.work()
	if phase := c.blockingSnapshot.phase.Load(); phase != phaseDue || c.permit.dueAt != 0 {
		t.Fatalf("phase %d, wanted since tick %d: the test shows nothing", phase, c.permit.dueAt)
	}
	if !c.hasSnapshotWork() {
		t.Error("the group may quiesce")
	}
}

// persist makes durable what waits for the log writer.
func (c *testMember) persist() {
	c.t.Helper()
	for len(c.readys) > 0 {
		w, first := NewWriter(c.Node), c.readys[0]
		c.readys = c.readys[1:]
		w.Collect(first, func() (AppendRequest, bool) { return AppendRequest{}, false })
		if updates := w.Updates(); updates != nil {
			if err := c.Node.WAL().Append(updates, true); err != nil {
				c.t.Fatal(err)
			}
		}
		w.Deliver()
		c.work()
	}
}

// lead has the member elected by node 2, which also has everything that it has.
func (c *testMember) lead() {
	c.t.Helper()
	answer := func(kind pb.MessageType, term, index uint64) {
		m := &pb.Message{Type: kind.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: &term, Index: &index}
		c.Post(Event{Kind: EventMessages, From: 2, Messages: []*pb.Message{m}})
		c.work()
		c.persist()
	}
	for ticks := 0; !c.IsLeader(); ticks++ {
		if ticks > 10*c.Node.ElectionTicks {
			c.t.Fatalf("the member is not elected: %+v", c.core.Status())
		}
		c.tick(1)
		c.persist()
		term := c.core.Status().Term
		answer(pb.MsgPreVoteResp, term+1, 0)
		answer(pb.MsgVoteResp, c.core.Status().Term, 0)
	}
	answer(pb.MsgAppResp, c.core.Status().Term, c.core.Status().LastIndex)
}

// A leader hands over while it writes a snapshot that takes long. A short one is over before another member leads.
func TestLeaderStaysForAShortStandstill(t *testing.T) {
	for _, short := range []bool{true, false} {
		c := newTestMember(t)
		c.lead()
		c.Node.Peers.recordHeartbeat(2, 1)
		c.HandlePermitMessage(2, PermitMessage{Kind: permitRelease, Term: c.core.Status().Term, SnapshotIndex: 1})
		c.work()
		lasts := c.Node.shortPause()
		if short {
			lasts--
		}
		c.blockingSnapshot.duration.Store(int64(lasts))
		c.blockingSnapshot.phase.Store(phaseWriting)
		c.Applier.MarkBusy()
		c.Driver.tickBlockingSnapshot()
		if handed := c.permit.transferredAt != 0; handed == short {
			t.Errorf("the snapshot is short: %t; the leadership is handed over: %t", short, handed)
		}
	}
}

// A disk without room puts a snapshot of a state on disk off. The permit for it must not last for ever.
func TestPermittedSnapshotIsTriedAgain(t *testing.T) {
	c := newTestMember(t)
	c.grow(100)
	c.DiskState = aheadStage{c.Applier.state, 1}
	c.follow()
	c.apply(5)
	c.Snapshots.requestForPeers()
	c.work()
	c.Node.Disk.full.Store(true)
	for range 2 * c.Node.ElectionTicks {
		c.follow()
		c.apply(1)
		c.HandlePermitMessage(2, PermitMessage{Kind: permitGrant, Term: 5})
		c.tick(1)
	}
	if phase := c.blockingSnapshot.phase.Load(); phase != phaseStarting || len(c.store.list) != 0 {
		t.Fatalf("phase %d, %d snapshots: want a permit that is not used", phase, len(c.store.list))
	}
	c.Node.Disk.full.Store(false)
	for range 2 * c.Node.ElectionTicks {
		c.follow()
		c.tick(1)
	}
	if phase := c.blockingSnapshot.phase.Load(); phase != phaseIdle {
		t.Errorf("phase %d: the member keeps its permit, and takes no leadership", phase)
	}
}

// A member that still follows, or is, an older leader asks in vain: it would not take the permit, and others would wait for it.
func TestPermitsAreForMembersThatKnowTheLeader(t *testing.T) {
	c := newTestMember(t)
	c.lead()
	c.Node.Peers.now.Add(int64(2 * c.Node.ElectionTicks)) // holders would have told by now
	term := c.core.Status().Term
	for _, ask := range []struct {
		term uint64
		want string
	}{{term - 1, permitWait}, {term, permitGrant}} {
		c.notes = nil
		c.HandlePermitMessage(2, PermitMessage{Kind: permitRequest, Term: ask.term})
		c.work()
		if len(c.notes) != 1 || c.notes[0].Kind != ask.want {
			t.Errorf("the answer to a question of term %d in term %d is %+v, want %s", ask.term, term, c.notes, ask.want)
		}
	}
}
