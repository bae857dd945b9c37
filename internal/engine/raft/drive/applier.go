package drive

import (
	"cmp"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// Task is a unit of work for the apply stage. Any combination of fields may be set; perform defines their order.
type Task struct {
	// apply holds committed entries, and enqueuedAt is when the event loop queued them.
	apply      *replica.Apply
	enqueuedAt clocks.Moment
	// commandsEnd is applyBacklog.queued, including these entries.
	commandsEnd int64
	// Reads holds reads that can be served once their index is applied.
	Reads []replica.ReadRound
	// sweep requests the removal of canceled reads.
	sweep bool

	// restore is a snapshot from the leader to install. Its marker is already durable in the WAL.
	restore *pb.Snapshot
	// acks and appends are the log writer's acknowledgements, which must reach the core after any pending restore.
	acks    []*pb.Message
	appends uint8

	// snapshotForPeer requests a snapshot that can be sent to followers.
	snapshotForPeer bool
	// snapshotWaiter requests a snapshot and receives the result; see RequestSnapshot.
	snapshotWaiter func(uint64, error)
	// snapshotDone is the result of a snapshot that was completed in the background.
	snapshotDone *snapshotJob

	// commit requests a commit of an on-disk state machine.
	commit bool
	// commitWritten is the index of a background commit that can be finished without waiting.
	commitWritten uint64
	// dropSnapshot requests the removal of an on-disk state machine's snapshot once no follower needs it.
	dropSnapshot bool
	// reclaim is the argument of Group.ReclaimSpace.
	reclaim *uint64

	// Inspect, if set, is called instead of processing the fields above. It is not called if the group has stopped.
	Inspect func()
	// stop rejects this task and all later tasks.
	stop bool
}

// ReplicatedState is the replicated state: the user's state machine, the sessions, the membership and the catalog of groups.
// [apply.State] implements it and documents the methods.
type ReplicatedState interface {
	Init(at apply.Position, members []apply.Member)
	Restore(at apply.Position, r io.Reader) error
	Capture(contract.Reserve) contract.View
	ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(i int, response []byte, rejection error)) error
	Query(query []byte) ([]byte, error)
	View() (query func([]byte) ([]byte, error))
	IsQuick(query []byte) bool
	Position() apply.Position
	Index() uint64
	CheckEnd() uint64
	Running() string
	AfterEachCommand(func())
	Uncommitted() int
	Membership() *apply.Membership
	Catalog() *apply.Catalog
	Sharding() (count, replicas int, isFinal bool)
	ServiceVersion() int
	IsNew() bool
	Format() rollout.Format
	Resumed() string
	PlanEvictions(apply.Budget) *apply.Evictions
	TableUsage() apply.TableUsage
	OldestKey() int64
}

var _ ReplicatedState = (*apply.State)(nil)

// Applier is the apply stage of one group. It applies committed entries, serves reads, and takes and installs snapshots.
// Its task queue is bounded by raft's MaxCommittedSizePerReady and by the Limiter.
//
// Invariants:
//
//   - Tasks run one at a time, in order. After startup, only tasks modify the state machine.
//   - Every call in a task is finished exactly once, even if the state machine panics.
//   - After a task has failed, all later tasks are rejected, unless the state can be rebuilt (rebuild.go).
//   - At most one snapshot is being written at a time.
type Applier struct {
	group *Group

	// Any goroutine may read these fields.
	applied           atomic.Uint64
	lastChange        atomic.Uint64 // see LastChange
	membership        atomic.Pointer[apply.Membership]
	equivalentVersion atomic.Uint64 // see EquivalentVersion
	// learner is set if this node is a learner in the applied membership.
	learner atomic.Bool
	// busySince is the tick at which the current task started, or 0 if the stage is idle.
	busySince atomic.Int64
	// progressAt is the latest tick at which a task was seen to move on to another command or read.
	progressAt atomic.Int64
	// version is nil until the state is loaded.
	version atomic.Pointer[serviceVersion]
	// format follows apply.State.Format.
	format atomic.Int32
	// resumed follows apply.State.Resumed, and is stored before format. It is nil until then.
	resumed atomic.Pointer[string]
	// evictions is the plan as of the last entry applied.
	evictions atomic.Pointer[apply.Evictions]
	// usage is the last result of apply.State.TableUsage, or nil if the tables were always empty.
	usage atomic.Pointer[apply.TableUsage]
	// oldestKey is the last result of apply.State.OldestKey.
	oldestKey atomic.Int64
	// Proposed counts the applied commands that this replica proposed.
	Proposed atomic.Uint64
	// Commands counts the commands that were applied, or superseded by a snapshot.
	Commands atomic.Int64

	state ReplicatedState
	// unapplied holds the entries that are being applied, or are paused; see applyInOrder.
	unapplied []unappliedEntries
	// batch holds the calls that are waiting for the entry being applied. It is nil if another node proposed the entry.
	batch *replica.Batch
	// completed counts the calls in batch that have finished.
	completed int
	// done caches the method value a.complete, to avoid an allocation per entry.
	done         func(i int, response []byte, rejection error)
	pendingReads pendingReads
	overdueWait  overdueWait
	stopped      bool
	// partlyRestored is true if a restore has failed, which may have left the state machine inconsistent.
	partlyRestored bool
	// snapshotting is true while a snapshot is being written or fsynced in the background.
	snapshotting bool
	// followerWaiting is true while a follower is waiting for a new snapshot.
	followerWaiting bool
	// firstPeerRequestAt is the tick at which followerWaiting was first set, or 0.
	firstPeerRequestAt int64
	// repeatsSnapshot is true if the last attempt must be repeated, because it was a successful dry run or its copy was dropped.
	repeatsSnapshot bool
	// snapshotOutdatedAt is the first level at which a snapshot preserves more than the last one that
	// was loaded or started, such as time zones. It is 0 if there is no snapshot.
	snapshotOutdatedAt rollout.Format
	// hasDroppedCopy is true from a dropped copy until the next snapshot is durable. That one is not copied, so it cannot be dropped.
	hasDroppedCopy bool
	// demand is the last argument of reportDemand, or zero if the snapshot has started since.
	demand snapshotDemand
	// snapshotFailures counts consecutive failed snapshots.
	snapshotFailures int
	snapshotWaiters  []snapshotWaiter
	// stateCommits is used only for an on-disk state machine.
	stateCommits stateCommits
	// entriesSince and bytesSince measure the log applied since the last snapshot or, for an on-disk state machine, since the
	// last log compaction.
	entriesSince uint64
	bytesSince   int64
}

// NewApplier returns the Applier for a group.
func NewApplier(g *Group, state ReplicatedState) *Applier {
	a := &Applier{group: g, state: state}
	state.AfterEachCommand(func() { a.Commands.Add(1) })
	a.done = a.complete
	a.membership.Store(state.Membership())
	return a
}

// Applied returns the index of the last entry applied.
func (a *Applier) Applied() uint64 { return a.applied.Load() }

// Membership returns the members as of the last entry applied.
func (a *Applier) Membership() *apply.Membership { return a.membership.Load() }

// awaitsReplayCheck reports whether the state must not be stored yet, because an entry that a new
// binary has still to replay may show that the state is wrong.
func (a *Applier) awaitsReplayCheck(isRequested bool) bool {
	if a.group.CaughtUp.Load() {
		return false // a recorded entry that is still missing belongs to a history before a WAL reset
	}

	end := a.state.CheckEnd()
	if isRequested && a.replayMayNeedSnapshot() {
		end = min(end, a.group.Commit.Load())
	}
	return a.Applied() < end
}

// replayWaitTimeouts is the number of election timeouts for which a peer's request for a snapshot
// waits for a leader to commit the rest of the replay. After a crash, the stored commit index lags.
const replayWaitTimeouts = 3

// replayMayNeedSnapshot reports whether committing the rest of the replay may need a snapshot from
// this node, for a member of the quorum or to free space for the log.
func (a *Applier) replayMayNeedSnapshot() bool {
	n := a.group.Node
	waited := n.Peers.Ticks() - a.firstPeerRequestAt
	hasWaitingPeer := a.firstPeerRequestAt != 0 && waited >= replayWaitTimeouts*int64(n.ElectionTicks)
	return hasWaitingPeer || n.Disk.LogIsFull()
}

// MarkBusy marks the stage as busy until the next call of Do returns.
func (a *Applier) MarkBusy() { a.busySince.Store(max(1, a.group.Node.Peers.Ticks())) }

// Do runs a task. If the state machine returns an error, panics or calls runtime.Goexit, Do stops the group.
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

	returned := false
	defer func() {
		v := recover()
		if v == nil && !returned {
			v = ErrGoexit
		}
		if err, _ := v.(error); a.group.Rebuilder.isCorruption(err) { // a hook has read a Map
			a.fail(&t, err)
		} else if v != nil {
			a.group.logPanic("state machine", v)
			a.fail(&t, applyerror.OfPanic(v, a.state.Running(), a.state.Index()))
		}
	}()
	if err := a.perform(&t); err != nil {
		a.fail(&t, err)
	}
	returned = true
}

// perform processes the fields of a task. In the common case only t.apply or t.Reads is set.
func (a *Applier) perform(t *Task) error {
	g := a.group
	if t.Inspect != nil && !g.Rebuilder.IsActive() {
		t.Inspect()
		return nil
	}
	if t.restore != nil {
		if err := a.replaceState(t.restore.GetMetadata().GetIndex()); err != nil {
			return err
		}
		// First pass the snapshot's membership version, which is the index of its last configuration change. After the acknowledgement
		// below, raft may deliver configuration changes, which the core checks against that version.
		version := a.Membership().Version
		g.Do(func(r *replica.Replica) { r.Restored(version) })
	}
	if len(t.acks) > 0 || t.appends > 0 {
		g.Events.Post(Event{Kind: EventUrgentAck, Messages: t.acks, Appends: t.appends})
	}
	if t.restore != nil {
		g.Snapshots.restoring.Add(-1) // after Post, so that later acknowledgements cannot overtake the snapshot's
	}
	if r := g.Rebuilder.current.Load(); r != nil {
		return a.continueRebuild(r, t)
	}
	if err := a.applyInOrder(t); err != nil {
		return err
	}
	if g.Node.Closing.Load() { // Close must not wait for reads or a snapshot either
		a.Reject(*t)
		return nil
	}
	if err := a.serveReads(t); err != nil {
		return err
	}
	if t.snapshotDone != nil {
		a.finishSnapshot(t.snapshotDone)
		t.snapshotDone = nil
	}
	if err := a.maintainDiskState(t); err != nil {
		return err
	}
	if t.reclaim != nil {
		a.reclaimSpace(*t.reclaim)
	}
	if t.snapshotWaiter != nil {
		a.snapshotWaiters = append(a.snapshotWaiters, snapshotWaiter{a.Applied(), t.snapshotWaiter})
		t.snapshotWaiter = nil
	}
	a.notifyWaiters(nil)
	a.maybeSnapshot(t.snapshotForPeer)
	return nil
}

// apply applies committed entries and acknowledges them to the event loop, which continues in Driver.handleAcks.
func (a *Applier) apply(task unappliedEntries) error {
	g, before := a.group, a.Applied()
	if err := a.applyEntries(task.Apply); err != nil {
		return err
	}
	a.Commands.Store(task.commandsEnd) // includes the commands that a snapshot has superseded
	a.observeCatalog()
	if task.Batches != nil {
		g.Node.Process.Yield() // lets callers submit their next commands in time to be batched into one entry
	}
	now := g.Node.Clock.Now()
	// If a snapshot has superseded paused entries, the state is newer than enqueuedAt, and the clock would jump by the length of the pause.
	if a.Applied() > before {
		g.replicatedClock.Observe(a.state.Position().Clock, task.enqueuedAt) // so that queueing delay does not set the clock back
	}
	if task.hasConfChange {
		// Wake the event loop, because the next membership change may be waiting for this one.
		g.Events.Post(Event{Kind: EventUrgentAck, Messages: task.Done})
	} else {
		g.Events.Post(Event{Kind: EventApplied, Messages: task.Done, Elapsed: now.Elapsed})
	}
	return nil
}

// applyEntries applies committed entries in order, and finishes the calls that are waiting for them.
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
			failBatch(batch, "the entry was superseded by a snapshot")
			task.Members = completeChanges(task.Members, index)
			continue
		}
		lacksSpace := a.backlog() >= pauseCommands && len(e.GetData()) > 0 // reads need the empty entry of a new leader
		mustPause := lacksSpace && !a.awaitsReplayCheck(false)             // no commit would end that pause
		if mustPause || a.group.Node.Closing.Load() {
			return errPaused
		}
		if err := a.applyEntry(e, state, batch); err != nil {
			return err
		}
		task.Members = completeChanges(task.Members, index)
		if err := a.recordApplied(len(e.GetData())); err != nil {
			return err
		}
		if heap := a.group.Node.Memory.Heap; heap != nil {
			heap.Pace()
		}
	}
	a.group.RaftLog().SetEvictionHint(a.Applied(), task.MinMatch)
	a.stateCommits.minMatch = task.MinMatch
	return nil
}

// failBatch fails the unfinished calls of a committed entry whose responses are not available on this node. batch may be
// nil.
func failBatch(batch *replica.Batch, reason string) {
	if batch == nil {
		return
	}
	for i, p := range batch.Proposals {
		if p != nil {
			batch.Proposals[i] = nil
			p.(*Call).Finish(Result{}, UnknownOutcome(reason))
		}
	}
}

// applyEntry passes one entry to [apply.State.ApplyEntry], which runs its commands. If this node proposed the entry,
// ApplyEntry calls complete with the result of each command.
func (a *Applier) applyEntry(e *pb.Entry, members *pb.ConfState, batch *replica.Batch) error {
	var done func(int, []byte, error)
	if batch != nil {
		a.batch, a.completed = batch, 0
		done = a.done
		a.Proposed.Add(uint64(len(batch.Proposals)))
	}
	if err := a.state.ApplyEntry(e, members, done); err != nil {
		return applyerror.OfError(fmt.Errorf("node: %w", err), e.GetIndex())
	}
	if batch != nil && a.completed != len(batch.Proposals) {
		panic(fmt.Sprintf("entry %d has %d commands, but its batch has %d", e.GetIndex(), a.completed,
			len(batch.Proposals)))
	}
	a.batch = nil
	a.publish()
	return a.stopIfMisconfigured()
}

// complete finishes the call for command i of the current entry. It removes the call from the batch, so that Reject does
// not finish it again if a later command fails.
func (a *Applier) complete(i int, response []byte, rejection error) {
	call := a.batch.Proposals[i].(*Call)
	a.batch.Proposals[i] = nil
	a.completed++
	if a.group.IsOutvoted() { // a session repeats the command, and gets the next leader's response
		response, rejection = nil, UnknownOutcome("the leader's replica has diverged from a quorum")
	}
	call.Finish(Result{Index: a.state.Index(), Answer: response}, rejection)
}

// publish makes the applied index and the membership visible to other goroutines.
func (a *Applier) publish() {
	if published := a.resumed.Load(); published == nil || *published != a.state.Resumed() {
		a.resumed.Store(new(a.state.Resumed()))
	}
	a.format.Store(int32(a.state.Format()))
	a.publishTables()
	a.publishServiceVersion()
	a.applied.Store(a.state.Index())
	if before, d := a.Membership(), a.state.Membership(); d != before {
		same := a.updateEquivalentVersion(before, d)
		a.membership.Store(d)
		a.observeMembership(d, same)
	}
}

// loadSnapshot restores the state machine from the snapshot file at index. It is used at startup and by installSnapshot.
// The committed entries after index then arrive as ordinary tasks; there is no separate replay code.
func (a *Applier) loadSnapshot(index uint64) error {
	g := a.group
	r, err := g.Snapshots.Store.Load(index)
	if err != nil {
		return err
	}
	a.partlyRestored = true // until the restore has succeeded
	OnUnwind(func() { err = a.restoreState(r) }, func() { _ = r.Close() })
	_, readErr := io.Copy(io.Discard, r) // verifies the part that the state machine has not read
	if readErr == nil {
		err = g.Snapshots.recordRestore(index, err)
	}
	if err := cmp.Or(err, readErr, r.Close()); err != nil {
		return fmt.Errorf("node: restore snapshot %d of group %d: %w", index, g.ID, err)
	}
	a.partlyRestored = false
	a.publishLoaded()
	return nil
}

// publishLoaded publishes a state that has replaced the previous one.
func (a *Applier) publishLoaded() {
	g := a.group
	g.replicatedClock.Observe(a.state.Position().Clock, g.Node.Clock.Now())
	a.publish()
	a.observeCatalog()
	a.entriesSince, a.bytesSince, a.repeatsSnapshot = 0, 0, false
	a.snapshotOutdatedAt = nextExactFormat(g.Format())
}

// restoreState calls [apply.State.Restore] and converts a panic into an error. The recover in Do is not enough: it does not
// cover startup, and loadSnapshot must still close the file.
func (a *Applier) restoreState(r SnapshotReader) (err error) {
	defer a.group.recoverAsError(&err, "state machine", r.Meta().Index)
	meta := r.Meta()
	return a.state.Restore(apply.Position{Index: meta.Index, Term: meta.Term, Clock: meta.Time,
		Members: meta.ConfState}, r)
}

// installSnapshot replaces the state with a snapshot that was received from a peer.
func (a *Applier) installSnapshot(index uint64) error {
	clock := a.group.Node.Clock
	start := clock.Now().Mono
	isFile, err := a.installStateFile(index)
	if err != nil {
		return err
	}
	if !isFile {
		if err := a.loadSnapshot(index); err != nil {
			return err
		}
		if err := a.persistRestoredDiskState(); err != nil {
			return err
		}
	}
	took := time.Duration(clock.Now().Mono - start)
	a.group.Logger.Info("snapshot restored", "index", index, "took", took, "state_file", isFile)
	a.group.Observer.Emit(Notification{Kind: SnapshotRestored, Index: index, Took: took})
	if !isFile {
		if err := a.publishSnapshot(index); err != nil {
			return err
		}
	}
	if a.group.DiskState != nil {
		a.dropSnapshot()
	}
	return nil
}

// fail stops the group, and rejects the rest of the task and all later tasks, unless a rebuild can repair err.
func (a *Applier) fail(t *Task, err error) {
	if started := a.group.Rebuilder.start(err); started {
		t.Inspect = nil // it has been called
		a.hold(a.group.Rebuilder.current.Load(), t)
		return
	}
	a.stopped = true
	a.group.failPermanently(err)
	t.Reads = append(t.Reads, a.pendingReads.take()...)
	a.Reject(*t)
}

// Reject fails the calls of a task that will not run, and all snapshot waiters. Commands fail with an unknown outcome,
// because they are committed and other members may apply them.
func (a *Applier) Reject(t Task) {
	err := a.group.StopError()
	if t.snapshotWaiter != nil {
		t.snapshotWaiter(0, err)
	}
	a.notifyWaiters(err)
	for _, task := range a.unapplied {
		rejectEntries(task.Apply, err)
	}
	a.unapplied = nil
	if t.apply != nil {
		rejectEntries(t.apply, err)
	}
	for _, round := range t.Reads {
		failReads(round.Reads, err)
	}
}

func rejectEntries(task *replica.Apply, err error) {
	for _, m := range task.Members {
		if m.Change != nil {
			m.Change.(ConfCall).End(err, true)
		}
	}
	for _, b := range task.Batches {
		failBatch(b, err.Error())
	}
}

// Close runs after the last task. It commits an on-disk state machine, and fails the remaining reads and snapshot waiters.
func (a *Applier) Close() {
	defer a.Reject(Task{Reads: a.pendingReads.take()})
	if !a.group.Rebuilder.IsActive() {
		a.commitOnClose()
	}
}

// stallTimeouts is the number of election timeouts that a task may make no progress before it is considered stalled. It
// allows for a large snapshot. After half of this time the node declines leadership transfers, because it would soon have
// to transfer leadership away again.
const stallTimeouts = 5

// StalledFor returns stalledTicks as a duration if it exceeds stallTimeouts, and 0 otherwise.
func (a *Applier) StalledFor() time.Duration {
	ticks, options := a.stalledTicks(), &a.group.Node.Options
	if ticks <= int64(stallTimeouts*options.ElectionTicks) {
		return 0
	}
	return time.Duration(ticks) * options.Tick
}

// stalledTicks returns for how many ticks the current task has made no progress.
func (a *Applier) stalledTicks() int64 {
	return min(a.busyTicks(), a.group.Node.Peers.Ticks()-a.progressAt.Load())
}

// busyTicks returns the running time of the current task in ticks.
func (a *Applier) busyTicks() int64 {
	busy := a.busySince.Load()
	if busy == 0 {
		return 0
	}
	return a.group.Node.Peers.Ticks() - busy
}
