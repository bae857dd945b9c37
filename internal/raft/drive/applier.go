package drive

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/stop"
)

// Task is one step for the apply stage. Its fields are handled in this order, except that stop comes first.
type Task struct {
	restore      *pb.Snapshot        // restore this snapshot from a leader; the log is already marked with it
	acks         []*pb.Message       // storage responses that had to wait for a restore
	appends      uint8               // how many appends became durable with acks
	apply        *replica.Apply      // committed entries
	enqueuedAt   clocks.Moment       // when the entries were handed over
	Reads        []replica.ReadRound // confirmed reads
	sweep        bool                // end the reads whose callers have left
	snapshotDone *snapshotResult     // the result of taking a snapshot
	snapshot     bool                // take a snapshot now, for a peer
	waiter       func(uint64, error) // take a snapshot now, and call this: see RequestSnapshot
	commit       bool                // commit the state on disk
	dropSnapshot bool                // remove the snapshot that was taken for peers
	reclaim      *uint64             // see Group.Shed
	Inspect      func()              // call this and do nothing else, unless the group has stopped
	stop         bool                // refuse this task and all later ones
}

// Stage is the state of a replica, as package apply keeps it.
type Stage interface {
	Init(at apply.Position, members []apply.Member)
	Restore(at apply.Position, r io.Reader) error
	Snapshot(w io.Writer) error
	Freeze() (write func(w io.Writer) error)
	ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(i int, answer []byte, refusal error)) error
	Query(query []byte) ([]byte, error)
	View() (query func([]byte) ([]byte, error)) // of a state on disk
	IsQuick(query []byte) bool                  // Query may answer in place of View
	Position() apply.Position
	Index() uint64
	Running() string  // the name of the command in which Entry has panicked
	Uncommitted() int // commands since the last commit of a state on disk
	Membership() *apply.Membership
	Catalog() *apply.Catalog
	Sessions() (all, active int)
}

var _ Stage = (*apply.Stage)(nil)

// Applier is the apply stage of one group. Only it touches the state machine. Its queue is bounded by raft's limit on
// unacknowledged apply bytes, and by admission.
type Applier struct {
	group *Group

	// Any goroutine may read these fields.
	applied           atomic.Uint64
	lastChange        atomic.Uint64 // see LastChange
	membership        atomic.Pointer[apply.Membership]
	equivalentVersion atomic.Uint64                 // see Since
	removalApplied    atomic.Bool                   // the membership is known, and this node is not in it
	learner           atomic.Bool                   // this node is a learner
	busySince         atomic.Int64                  // the tick at which the current task began; 0 = there is none
	sessions          atomic.Pointer[sessionCounts] // nil = no session yet

	stage            Stage
	batch            *replica.Batch // the commands of this node in the entry that is being applied
	completed        int            // how many commands of batch are completed
	done             func(i int, answer []byte, refusal error)
	pendingReads     pendingReads
	stopped          bool
	partlyRestored   bool // a restore has failed, and the state machine may hold a part of its snapshot
	snapshotting     bool // a snapshot is being written or synced beside the stage
	neededForPeers   bool // a peer waits for a new snapshot
	dryRunPassed     bool // the last snapshot was only measured: see SnapshotWriter.IsDryRun
	snapshotFailures int  // consecutive snapshots that could not be taken
	snapshotWaiters  []snapshotWaiter
	commits          commits // of a state on disk
	// What was applied since the last snapshot, or since the log of a state on disk was truncated.
	entriesSince uint64
	bytesSince   int64
}

// NewApplier makes the apply stage of a group.
func NewApplier(g *Group, stage Stage) *Applier {
	a := &Applier{group: g, stage: stage}
	a.done = a.complete
	a.membership.Store(stage.Membership())
	return a
}

// Applied returns the index of the last entry applied.
func (a *Applier) Applied() uint64 { return a.applied.Load() }

// Membership returns the members as of the last entry applied.
func (a *Applier) Membership() *apply.Membership { return a.membership.Load() }

// MarkBusy marks the stage as busy until the next call of Do returns.
func (a *Applier) MarkBusy() { a.busySince.Store(max(1, a.group.Node.Peers.Ticks())) }

// Do performs a task.
func (a *Applier) Do(t Task) {
	defer a.busySince.Store(0)
	if t.stop {
		a.stopped = true
		t.Reads = append(t.Reads, a.pendingReads.take()...)
	}
	if a.stopped {
		a.Reject(t)
		return
	}
	defer func() {
		if v := recover(); v != nil {
			a.group.logPanic("state machine", v)
			a.fail(&t, stop.OfPanic(v, a.stage.Running(), a.stage.Index()))
		}
	}()
	if err := a.perform(&t); err != nil {
		a.fail(&t, err)
	}
}

func (a *Applier) perform(t *Task) error {
	g := a.group
	if t.Inspect != nil {
		t.Inspect()
		return nil
	}
	if t.restore != nil {
		if err := a.installSnapshot(t.restore); err != nil {
			return err
		}
		// The core must know the version before the acknowledgement, after which it hands out further membership changes.
		version := a.Membership().Version
		g.Do(func(r *replica.Replica) { r.Restored(version) })
	}
	if len(t.acks) > 0 || t.appends > 0 {
		g.Events.Post(Event{Kind: EventUrgentAck, Messages: t.acks, Appends: t.appends})
	}
	if t.restore != nil {
		g.Snapshots.restoring.Add(-1) // only now, so that later acknowledgements follow that of the snapshot
	}
	if t.apply != nil {
		if err := a.apply(t.apply, t.enqueuedAt); err != nil {
			return err
		}
	}
	if err := a.serveReads(t); err != nil {
		return err
	}
	if t.snapshotDone != nil {
		a.finishSnapshot(t.snapshotDone)
	}
	if err := a.maintainState(t); err != nil {
		return err
	}
	if t.reclaim != nil {
		a.reclaimSpace(*t.reclaim)
	}
	if t.waiter != nil {
		a.snapshotWaiters = append(a.snapshotWaiters, snapshotWaiter{a.Applied(), t.waiter})
		t.waiter = nil
	}
	a.notifyWaiters(nil)
	a.maybeSnapshot(t.snapshot)
	return nil
}

// apply applies committed entries and acknowledges them. came is when they were handed over.
func (a *Applier) apply(task *replica.Apply, came clocks.Moment) error {
	g, changes := a.group, len(task.Members) > 0
	if err := a.applyEntries(task); err != nil {
		return err
	}
	a.observeCatalog()
	if task.Batches != nil {
		g.Node.Process.Yield() // lets the callers send their next commands, which then share an entry
	}
	now := g.Node.Clock.Now()
	g.time.Observe(a.stage.Position().Clock, came) // not now: the entries may have waited in the queue
	if changes {                                   // raft may propose the next membership change
		g.Events.Post(Event{Kind: EventUrgentAck, Messages: task.Done})
	} else {
		g.Events.Post(Event{Kind: EventApplied, Messages: task.Done, Elapsed: now.Elapsed})
	}
	return nil
}

// applyEntries applies committed entries and completes the commands of this node among them.
func (a *Applier) applyEntries(task *replica.Apply) error {
	members := task.Members
	for i, e := range task.Entries {
		index := e.GetIndex()
		var batch *replica.Batch
		if task.Batches != nil {
			batch = task.Batches[i]
		}
		var state *pb.ConfState
		for len(members) > 0 && members[0].Index <= index {
			state, members = members[0].ConfState, members[1:]
		}
		if index <= a.Applied() {
			finishSuperseded(batch) // a restored snapshot already contains the entry
			task.Members = completeChanges(task.Members, index)
			continue
		}
		if err := a.applyEntry(e, state, batch); err != nil {
			return err
		}
		task.Members = completeChanges(task.Members, index)
		if err := a.recordApplied(len(e.GetData())); err != nil {
			return err
		}
	}
	a.group.Wal().Applied(a.Applied(), task.Shared)
	a.commits.shared = task.Shared
	return nil
}

// finishSuperseded ends the commands of an entry that a restored snapshot contains. They were applied, but their answers are lost.
func finishSuperseded(batch *replica.Batch) {
	if batch == nil {
		return
	}
	for i, p := range batch.Proposals {
		batch.Proposals[i] = nil
		p.(*Call).Finish(Result{}, UnknownOutcome("a snapshot took the place of the entry"))
	}
}

func (a *Applier) applyEntry(e *pb.Entry, members *pb.ConfState, batch *replica.Batch) error {
	var done func(int, []byte, error)
	if batch != nil {
		a.batch, a.completed = batch, 0
		done = a.done
	}
	if err := a.stage.ApplyEntry(e, members, done); err != nil {
		return stop.OfError(fmt.Errorf("node: %w", err), e.GetIndex())
	}
	if batch != nil && a.completed != len(batch.Proposals) {
		panic(fmt.Sprintf("entry %d has %d commands, its batch %d", e.GetIndex(), a.completed,
			len(batch.Proposals)))
	}
	a.batch = nil
	a.publish()
	return nil
}

// complete ends a command of this node, and removes it from the batch, so that a later failure in the task does not end it
// again.
func (a *Applier) complete(i int, answer []byte, refusal error) {
	call := a.batch.Proposals[i].(*Call)
	a.batch.Proposals[i] = nil
	a.completed++
	call.Finish(Result{Index: a.stage.Index(), Answer: answer}, refusal)
}

// publish makes the applied index and the membership visible to other goroutines.
func (a *Applier) publish() {
	a.publishSessions()
	a.applied.Store(a.stage.Index())
	if before, d := a.Membership(), a.stage.Membership(); d != before {
		same := a.updateEquivalentVersion(before, d)
		a.membership.Store(d)
		a.observeMembership(d, same)
	}
}

// observeCatalog passes the catalog of the first group to the node, which starts and removes the other groups accordingly.
func (a *Applier) observeCatalog() {
	if a.group.ID == apply.FirstGroup {
		a.group.Node.Process.CatalogChanged(a.stage.Catalog())
	}
}

// loadSnapshot restores the state machine from the snapshot at index.
func (a *Applier) loadSnapshot(index uint64) error {
	g := a.group
	r, err := g.Snapshots.Store.Load(index)
	if err != nil {
		return err
	}
	a.partlyRestored = true // until the restore has succeeded
	err = a.restoreStage(r)
	if err == nil {
		_, err = io.Copy(io.Discard, r) // verifies the part that the state machine has not read
	}
	if closed := r.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return fmt.Errorf("node: restore snapshot %d of group %d: %w", index, g.ID, err)
	}
	a.partlyRestored = false
	g.time.Observe(a.stage.Position().Clock, g.Node.Clock.Now())
	a.publish()
	a.observeCatalog()
	a.entriesSince, a.bytesSince = 0, 0
	return nil
}

// restoreStage restores the state from r, and turns a panic into an error: a starting group calls it on a goroutine without
// another recover, and the caller has to close the snapshot.
func (a *Applier) restoreStage(r SnapshotReader) (err error) {
	defer func() {
		if v := recover(); v != nil {
			a.group.logPanic("state machine", v)
			err = stop.OfPanic(v, "", r.Meta().Index)
		}
	}()
	meta := r.Meta()
	return a.stage.Restore(apply.Position{Index: meta.Index, Term: meta.Term, Clock: meta.Time,
		Members: meta.ConfState}, r)
}

// installSnapshot loads a snapshot that a leader sent in place of its log.
func (a *Applier) installSnapshot(s *pb.Snapshot) error {
	index, clock := s.GetMetadata().GetIndex(), a.group.Node.Clock
	begun := clock.Now().Mono
	if err := a.loadSnapshot(index); err != nil {
		return err
	}
	if err := a.commitRestored(); err != nil {
		return err
	}
	took := time.Duration(clock.Now().Mono - begun)
	a.group.Log.Info("snapshot restored", "index", index, "took", took)
	a.group.Observer.Emit(Notification{Kind: SnapshotRestored, Index: index, Took: took})
	if err := a.publishSnapshot(index); err != nil {
		return err
	}
	if a.group.State != nil {
		a.dropSnapshot()
	}
	return nil
}

// fail stops the group, and refuses the rest of the task and all later tasks.
func (a *Applier) fail(t *Task, err error) {
	a.stopped = true
	a.group.Fail(err)
	t.Reads = append(t.Reads, a.pendingReads.take()...)
	a.Reject(*t)
}

// Reject ends the commands and reads of a task that is not performed, and all snapshot waiters. The commands are committed, so
// other nodes apply them: their outcome is unknown here.
func (a *Applier) Reject(t Task) {
	err := a.group.StopError()
	if t.waiter != nil {
		t.waiter(0, err)
	}
	a.notifyWaiters(err)
	if t.apply != nil {
		for _, m := range t.apply.Members {
			if m.Change != nil {
				m.Change.(ConfCall).End(err, true)
			}
		}
		for _, b := range t.apply.Batches {
			if b == nil {
				continue
			}
			for i, p := range b.Proposals {
				if p != nil {
					b.Proposals[i] = nil
					p.(*Call).Finish(Result{}, UnknownOutcome(err.Error()))
				}
			}
		}
	}
	for _, round := range t.Reads {
		for _, r := range round.Reads {
			finishRead(r, err)
		}
	}
}

// Close runs after the last task. It commits a state on disk, and refuses the reads and snapshot waiters that are left.
func (a *Applier) Close() {
	a.commitOnClose()
	a.Reject(Task{Reads: a.pendingReads.take()})
}

// stallTimeouts is for how many election timeouts one task may run before the state machine counts as hung. It allows for a
// large snapshot. After half of that time the node declines a transfer of leadership: it would soon transfer it again, perhaps
// back to the same node.
const stallTimeouts = 5

// StalledFor returns for how long the current task has run if that exceeds stallTimeouts, else 0.
func (a *Applier) StalledFor() time.Duration {
	ticks, options := a.busyTicks(), &a.group.Node.Options
	if ticks <= int64(stallTimeouts*options.ElectionTicks) {
		return 0
	}
	return time.Duration(ticks) * options.Tick
}

// busyTicks returns for how many ticks the current task has run.
func (a *Applier) busyTicks() int64 {
	busy := a.busySince.Load()
	if busy == 0 {
		return 0
	}
	return a.group.Node.Peers.Ticks() - busy
}
