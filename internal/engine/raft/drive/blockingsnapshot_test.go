package drive

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// testMember is one of three members. Its state machine cannot be frozen, so its snapshots block.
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

// work runs the pending loop iterations and apply tasks.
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

// tick advances the clock by n ticks.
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

// expectPause sets the expected pauses of the next blocking snapshot.
func (c *testMember) expectPause(write, copy time.Duration) {
	c.blocking.writePause, c.blocking.copyPause = write, copy
	c.enterPhase(c.blocking.phase)
}

func (c *testMember) requestedPermit() bool {
	outbox := c.outbox
	c.outbox = nil
	return slices.ContainsFunc(outbox, func(n sent) bool { return n.to == 2 && n.Kind == permitRequest })
}

// A leader of an earlier release ignores permit requests, so the snapshot is written once the log reaches twice its limit.
func TestBlockingSnapshotWithoutPermitResponse(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.apply(10)
	c.tick(2)
	if !c.requestedPermit() || len(c.store.list) != 0 {
		t.Fatalf("want a permit request and no snapshot; got %d snapshots", len(c.store.list))
	}
	for range 3 {
		c.follow()
		c.tick(9)
	}
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written before the log reached twice its limit")
	}
	if !slices.Contains(c.takeEvents(), SnapshotDeferred) {
		t.Error("no SnapshotDeferred event was emitted")
	}
	c.apply(10)
	c.follow()
	c.tick(1)
	if len(c.store.list) != 1 {
		t.Errorf("%d snapshots were written, want 1", len(c.store.list))
	}
}

// A member whose request is queued by the leader defers its snapshot for longer, and writes it once the permit is granted.
func TestBlockingSnapshotWithPermit(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.apply(10 * (intervalsQueued - 1))
	for range 30 {
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitWait, Term: 5})
		c.tick(1)
	}
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written without a permit")
	}
	c.HandlePermitMessage(3, PermitMessage{Kind: permitGrant, Term: 5})
	c.tick(1)
	if len(c.store.list) != 0 {
		t.Error("a snapshot was written with a permit from a non-leader")
	}
	// The member's first read gets no response. It waits for one, but only for a limited time.
	for ticks := 0; len(c.store.list) == 0 && ticks < 2*c.Node.ElectionTicks; ticks++ {
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitGrant, Term: 5})
		c.tick(1)
	}
	if len(c.store.list) != 1 {
		t.Fatalf("%d snapshots were written, want 1", len(c.store.list))
	}
	c.outbox = nil
	c.tick(1)
	if !slices.ContainsFunc(c.outbox, func(n sent) bool { return n.to == 2 && n.Kind == permitRelease && n.SnapshotIndex != 0 }) {
		t.Errorf("sent %v, want a permit release", c.outbox)
	}
}

// A snapshot that blocks only briefly is written without requesting a permit.
func TestShortBlockingSnapshotNeedsNoPermit(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.expectPause(c.Node.shortPause()-1, 0)
	c.apply(10)
	if len(c.store.list) != 1 || c.requestedPermit() {
		t.Errorf("%d snapshots were written, want 1 without a permit request", len(c.store.list))
	}
}

// The apply stage decides from the state that the event loop has published. So it must not continue
// with the next snapshot, or complete a request, before the event loop has seen the end of a pause.
func TestSnapshotEndsOnlyAfterTheEventLoopHasSeenItsPause(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.expectPause(1, 0)

	var newestAtEnd uint64
	c.RequestSnapshot(func(uint64, error) { newestAtEnd = c.blockingSnapshot().newest })
	for len(c.tasks) > 0 { // the event loop is slow
		task := c.tasks[0]
		c.tasks = c.tasks[1:]
		c.Applier.Do(task)
	}
	c.work()

	if want := c.Applier.Applied(); newestAtEnd != want {
		t.Errorf("the request ended when the event loop had seen snapshot %d, want %d", newestAtEnd, want)
	}
}

// A leader defers its snapshot for a whole interval, and must not wake its event loop for each entry.
func TestUnchangedDemandIsNotReported(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.apply(10)

	c.Applier.Do(Task{})
	if reports := c.inbox.Take().snapshotReports; len(reports) != 0 || c.blocking.phase != phaseDue {
		t.Errorf("%d reports in phase %d, want none in phaseDue", len(reports), c.blocking.phase)
	}
}

// A member declines leadership transfers while it writes a blocking snapshot.
func TestTransferIsDeclinedDuringBlockingSnapshot(t *testing.T) {
	c := newTestMember(t)
	transfer := &pb.Message{Type: pb.MsgTimeoutNow.Enum()}
	if c.declinesTransfer(transfer) {
		t.Error("an idle member declined a leadership transfer")
	}
	c.enterPhase(phaseWriting)
	if !c.declinesTransfer(transfer) || !c.hasSnapshotWork() {
		t.Error("the member accepts a transfer, or may quiesce, while writing a snapshot")
	}
}

// A group must not quiesce while a snapshot is due. A quiesced group gets no ticks, so it would never request the permit.
func TestDueSnapshotKeepsTheGroupAwake(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	c.RequestSnapshot(func(uint64, error) {})
	c.work()
	if phase := c.blocking.phase; phase != phaseDue || c.permit.dueAt != 0 {
		t.Fatalf("setup: phase = %d, dueAt = %d; want phaseDue, 0", phase, c.permit.dueAt)
	}
	if !c.hasSnapshotWork() {
		t.Error("hasSnapshotWork() = false, want true")
	}
}

// A leader defers a periodic snapshot, and may quiesce meanwhile.
func TestRequestForADeferredSnapshotWakesTheGroup(t *testing.T) {
	c := newTestMember(t)
	c.lead()
	c.onDemand(snapshotDemand{isDue: true})
	c.inbox.Take()
	if c.hasSnapshotWork() {
		t.Fatal("setup: the leader cannot quiesce")
	}

	c.onDemand(snapshotDemand{isDue: true, isRequested: true})
	if in := c.inbox.Take(); len(in.quiesceRequests) == 0 {
		t.Error("a quiesced leader would never take the snapshot")
	}
}

// persist writes the queued appends to the WAL.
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

// lead elects the member with the vote of node 2, which also acknowledges its entire log.
func (c *testMember) lead() {
	c.t.Helper()
	respond := func(kind pb.MessageType, term, index uint64) {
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
		respond(pb.MsgPreVoteResp, term+1, 0)
		respond(pb.MsgVoteResp, c.core.Status().Term, 0)
	}
	respond(pb.MsgAppResp, c.core.Status().Term, c.core.Status().LastIndex)
}

// A leader transfers leadership during a long blocking snapshot. A short one finishes before a transfer would.
func TestLeaderTransfersOnlyForLongBlockingSnapshot(t *testing.T) {
	for _, short := range []bool{true, false} {
		c := newTestMember(t)
		c.lead()
		c.Node.Peers.recordHeartbeat(2, 1)
		c.HandlePermitMessage(2, PermitMessage{Kind: permitRelease, Term: c.core.Status().Term, SnapshotIndex: 1})
		c.work()
		duration := c.Node.shortPause()
		if short {
			duration--
		}
		c.expectPause(duration, 0)
		c.enterPhase(phaseWriting)
		c.Applier.MarkBusy()
		c.Driver.tickBlockingSnapshot()
		if transfer := c.permit.transferredAt != 0; transfer == short {
			t.Errorf("short snapshot = %t, but leadership transferred = %t", short, transfer)
		}
	}
}

// A full disk defers the snapshot of an on-disk state. The member must not hold its permit forever.
func TestPermittedSnapshotIsRetried(t *testing.T) {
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
	if phase := c.blocking.phase; phase != phaseStarting || len(c.store.list) != 0 {
		t.Fatalf("phase %d, %d snapshots: want phaseStarting and 0", phase, len(c.store.list))
	}
	c.Node.Disk.full.Store(false)
	for range 2 * c.Node.ElectionTicks {
		c.follow()
		c.tick(1)
	}
	if phase := c.blocking.phase; phase != phaseIdle {
		t.Errorf("phase = %d, want phaseIdle: the member still holds its permit and declines leadership", phase)
	}
}

// A request from an older term is not granted. The member would ignore the permit, and the others would wait for it.
func TestPermitRequiresCurrentTerm(t *testing.T) {
	c := newTestMember(t)
	c.lead()
	c.Node.Peers.now.Add(int64(2 * c.Node.ElectionTicks)) // existing permit holders would have reported by now
	term := c.core.Status().Term
	for _, request := range []struct {
		term uint64
		want string
	}{{term - 1, permitWait}, {term, permitGrant}} {
		c.outbox = nil
		c.HandlePermitMessage(2, PermitMessage{Kind: permitRequest, Term: request.term})
		c.work()
		if len(c.outbox) != 1 || c.outbox[0].Kind != request.want {
			t.Errorf("response to a request from term %d in term %d = %+v, want %s", request.term, term, c.outbox, request.want)
		}
	}
}
