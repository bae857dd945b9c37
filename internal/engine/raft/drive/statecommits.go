package drive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// These limits determine when an on-disk state machine commits. Each commit costs fsyncs, so it should cover many commands.
// Large commits hold their changes in memory, and delay commands unless they run in the background; see BackgroundStore.CommitScale.
const (
	commitCommands = 2000
	commitBytes    = 8 << 20
	// commitCommandsMax is how many commands may stay uncommitted while the disk is full.
	commitCommandsMax = 20 * commitCommands
	// commitTime is how long an applied entry may stay uncommitted. commitIdleTime is the limit once no more entries
	// arrive.
	commitTime     = time.Second
	commitIdleTime = 200 * time.Millisecond
	// largeCommitBytes is the size from which periodic commits are staggered; see sinceCommitSlot.
	largeCommitBytes = 4 << 20
)

// dropTimeouts is the number of election timeouts after which an unused snapshot for followers is removed.
const dropTimeouts = 10

// stateCommits tracks the commits of an on-disk state. It belongs to the apply stage; any goroutine may use the atomic
// fields.
type stateCommits struct {
	index         atomic.Uint64 // of the last durable commit
	first         atomic.Int64  // the tick of the first uncommitted entry, 0 = there is none
	last          atomic.Int64  // the tick of the last entry
	requested     atomic.Bool   // a task that asks for a commit is queued
	attempted     atomic.Int64  // the tick at which the last commit ended, or was postponed
	backlog       atomic.Int64  // the last result of Applier.backlog
	isPaused      atomic.Bool   // see pauseCommands
	isLarge       atomic.Bool   // bytes had reached largeCommitBytes at the last entry
	bytes         int64         // applied since the last commit
	tail          uint64        // the log is truncated up to here next
	trimmedTo     uint64        // the last argument of trimTo
	minMatch      uint64        // the last replica.Apply.MinMatch
	replicated    uint64        // the commit that all members seemed to have at the tick replicatedAt
	replicatedAt  int64
	snapshotIndex uint64 // index of the snapshot that is being taken
	installed     uint64 // index of the last state file that was installed
	failure       error  // why the on-disk state could not be used at the start

	// blocker is the result of Applier.CommitBlocker.
	blocker    atomic.Pointer[error]
	background backgroundCommit
}

// resetCommits resets the bookkeeping for a state that is committed up to index. Every way of loading a state ends with it.
func (a *Applier) resetCommits(index uint64) {
	c, mark := &a.stateCommits, a.group.RaftLog().Mark().Index
	c.index.Store(index)
	c.first.Store(0)
	c.background = backgroundCommit{}
	c.blocker.Store(nil)
	c.backlog.Store(a.backlog())
	c.bytes, c.tail, a.entriesSince, a.bytesSince = 0, mark, 0, 0
	// The counters start at 0 in each run, so without this a node that restarts often would never truncate its log.
	if keep := a.snapshotEntries(); index > mark+keep {
		c.tail = index - keep
		a.trimTo(c.tail)
	}
}

// recordApplied counts an applied entry, and commits the state once enough commands or bytes are uncommitted.
func (a *Applier) recordApplied(bytes int) error {
	a.entriesSince++
	a.bytesSince += int64(bytes)
	if bytes > 0 {
		a.lastChange.Store(a.Applied())
	}
	if a.group.DiskState == nil {
		return nil
	}
	c, now := &a.stateCommits, max(1, a.group.Node.Peers.Ticks())
	c.bytes += int64(bytes)
	c.isLarge.Store(c.bytes >= largeCommitBytes)
	c.last.Store(now)
	if c.first.Load() == 0 {
		c.first.Store(now)
	}
	if a.isCommitWaiting() { // tickDiskState retries the commit
		c.backlog.Store(a.backlog())
		return nil
	}
	if scale := a.commitScale(); a.state.Uncommitted() < scale*commitCommands && c.bytes < int64(scale)*commitBytes {
		return nil
	}
	return a.startCommit()
}

// commit makes the state durable and truncates the log. While the disk is full it first truncates the log up to the last commit, which
// may make space. Only a RetryingStore then commits before commitCommandsMax, because a failed commit of any other stops the group.
func (a *Applier) commit() error {
	if err := a.finishCommit(); err != nil || a.awaitsReplayCheck(true) {
		return err
	}
	if a.group.Node.Disk.LogIsFull() {
		if c := &a.stateCommits; c.tail < c.index.Load() {
			c.tail = c.index.Load()
			a.trimTo(c.tail)
		}
		if _, canRetry := a.group.DiskState.(RetryingStore); !canRetry && a.state.Uncommitted() < commitCommandsMax {
			return nil
		}
	}
	isRetry := a.group.StateLacksSpace()
	err := a.commitState()
	if !isRetry && a.group.StateLacksSpace() {
		a.group.Wake(a.group.Node.ID()) // retries need ticks, and the group may have quiesced during the commit
	}
	if a.CommitBlocker() != nil {
		return nil
	}
	if errors.Is(err, ErrCommitPostponed) {
		if !isRetry {
			a.group.Logger.Warn("disk full: keeping changes of the on-disk state in memory and in the log", "error", err)
		}
		a.reclaimLog()
		return nil
	}
	if err == nil {
		a.trim()
	}
	return err
}

func (a *Applier) commitState() error {
	c, index := &a.stateCommits, a.state.Index()
	isCurrent := c.index.Load() == index && !a.group.StateLacksSpace()
	if a.group.DiskState == nil || isCurrent {
		return nil
	}
	defer func() {
		c.attempted.Store(a.group.Node.Peers.Ticks())
		c.backlog.Store(a.backlog())
	}()
	c.background = backgroundCommit{} // this commit supersedes it
	err := a.group.DiskState.Commit()
	a.recordBlocker(err)
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	c.index.Store(index)
	c.first.Store(0)
	c.bytes = 0
	return nil
}

// trim compacts the log after a commit. It retains between one and two snapshot intervals, so that a follower that was
// briefly down needs no snapshot. A group without followers compacts up to the commit.
func (a *Applier) trim() {
	c, o, s := &a.stateCommits, &a.group.Node.Options, &a.group.Snapshots
	index := c.index.Load()
	if s.logUnreadable.Swap(false) {
		s.stale.Store(true) // the log will no longer continue from that snapshot
		s.compactLog(index)
		return
	}
	if a.entriesSince < a.snapshotEntries() && a.bytesSince < o.SnapshotBytes {
		return
	}
	if len(AllIDs(a.Membership().ConfState)) == 1 {
		c.tail = index
	}
	a.trimTo(c.tail)
	c.tail, a.entriesSince, a.bytesSince = index, 0, 0
}

// trimTo truncates the log up to index, but keeps the entries that peers need after a snapshot. A snapshot has no pin
// from when it is taken until it is sent, so trimTo limits the index itself during that time. Like a pin, a finished snapshot
// retains nothing at NoCommands.
func (a *Applier) trimTo(index uint64) {
	index = a.retainForCatchUp(index)
	s := &a.group.Snapshots
	if a.snapshotting {
		index = min(index, a.stateCommits.snapshotIndex)
	} else if newest := s.index(); newest != 0 && !s.hasPins() && a.group.Node.Disk.Shortage() < NoCommands {
		index = min(index, newest)
	}
	s.compactUpTo.Store(index)
	s.compact()
}

// hasPins reports whether any follower is catching up from a snapshot.
func (s *Snapshots) hasPins() bool {
	pinned := s.pinned.Load()
	return pinned != nil && len(*pinned) > 0
}

// serveConcurrently serves a possibly slow read outside the apply stage, from the last commit. If the read needs a later
// index, serveConcurrently commits first, and that commit serves all waiting reads.
func (a *Applier) serveConcurrently(call *Call, index uint64) error {
	failCall := func() { call.Finish(Result{}, ErrGroupFailed) }
	if index > a.stateCommits.index.Load() {
		var err error
		OnUnwind(func() { err = a.commit() }, failCall)
		if err != nil {
			call.Finish(Result{}, fmt.Errorf("%w: %w", ErrGroupFailed, err))
			return err
		}
		if index > a.stateCommits.index.Load() { // the commit was postponed
			answer, err := a.query(a.state.Query, call)
			return a.finishQuery(call, a.Applied(), answer, err)
		}
	}

	var view func([]byte) ([]byte, error)
	OnUnwind(func() { view = a.state.View() }, failCall)
	committed := a.stateCommits.index.Load()
	a.group.ApplyStage.RunQuery(func() {
		answer, err := a.query(view, call)
		if err = a.finishQuery(call, committed, answer, err); err != nil {
			a.group.Fail(err)
		}
	})
	return nil
}

// PersistedIndex returns the index of an on-disk state machine's last commit, or 0 for an in-memory state machine.
func (a *Applier) PersistedIndex() uint64 { return a.stateCommits.index.Load() }

// persistRestoredDiskState commits a state that is new or was restored from a snapshot. That snapshot may be removed afterwards.
func (a *Applier) persistRestoredDiskState() error {
	if a.group.DiskState == nil {
		return nil
	}
	a.stateCommits.index.Store(0)
	if err := a.commitState(); err != nil {
		return err
	}
	a.resetCommits(a.state.Index())
	return nil
}

// maintainDiskState commits an on-disk state machine if the task requires it. RequestSnapshot is satisfied by a commit, and a
// snapshot for followers is written from the last commit.
func (a *Applier) maintainDiskState(t *Task) error {
	if a.group.DiskState == nil {
		return nil
	}
	if t.commit {
		a.stateCommits.requested.Store(false)
	}
	if err := a.advanceCommits(t); err != nil {
		return err
	}
	// Raft asks for a snapshot with every heartbeat, also while one is being taken. Do not commit for those requests: the
	// snapshot holds a read transaction open, so each commit would grow the file by its list of free pages.
	startsSnapshot := t.snapshotForPeer && !a.snapshotting && a.group.Snapshots.sendable(a.Membership().ConfState) == nil
	startsSnapshot = startsSnapshot && !a.isCommitWaiting() // nor repeat a failed commit that often
	if startsSnapshot || t.snapshotWaiter != nil {
		if err := a.commit(); err != nil {
			return err
		}
	}
	if t.snapshotWaiter != nil {
		var err error
		if a.awaitsReplayCheck(true) {
			err = errors.New("node: the state cannot be committed until this binary has replayed the log")
		} else if a.stateCommits.index.Load() != a.state.Index() {
			err = cmp.Or(a.CommitBlocker(), ErrDiskFull)
		}
		t.snapshotWaiter(a.stateCommits.index.Load(), err)
		t.snapshotWaiter = nil
	}
	if t.reclaim != nil && a.group.Node.Disk.Shortage() >= Tight { // not for the sake of the WAL's own volume
		a.releaseCatchUpLog()
	}
	if t.dropSnapshot {
		a.dropSnapshot()
	}
	return nil
}

// commitOnClose commits after the stage's last task, unless the state may be inconsistent.
func (a *Applier) commitOnClose() {
	mayBeInconsistent := a.stopped || a.partlyRestored || !a.group.Started.Load()
	if a.group.DiskState == nil || mayBeInconsistent || a.awaitsReplayCheck(false) {
		return
	}
	if err := a.commitState(); err != nil {
		a.group.Logger.Error("failed to commit on-disk state; the log will be replayed at the next startup", "error", err)
	}
}

// tickDiskState runs in each tick. It asks the apply stage to commit the state when that is due, and to remove a snapshot
// that no peer needs.
func (d *Driver) tickDiskState() {
	if d.DiskState == nil {
		return
	}
	c, now := &d.Applier.stateCommits, d.Node.Peers.Ticks()
	isOver := func(since int64, limit time.Duration) bool { return time.Duration(now-since)*d.Node.Tick >= limit }
	var isDue bool
	switch first := c.first.Load(); {
	case d.Applier.isCommitWaiting():
		isDue = isOver(c.attempted.Load(), commitTime)
	case c.isPaused.Load():
		isDue = true // any task resumes the paused entries
	case first != 0:
		isDue = isOver(first, commitTime) || isOver(c.last.Load(), commitIdleTime)
		if !isDue && c.isLarge.Load() { // the margin prevents a second commit in the same slot
			isDue = isOver(first, d.sinceCommitSlot()+commitIdleTime)
		}
	}
	if isDue && c.requested.CompareAndSwap(false, true) {
		d.ApplyStage.Enqueue(Task{commit: true})
	}
	s := &d.Snapshots
	// A member that repairs its log asks its peers in turn. Keep the snapshot until that member asks here again.
	round := retryTicks * len(AllIDs(d.conf.Load()))
	if s.newest.Load() != nil && len(d.pins) == 0 && now-s.lastUsed.Load() > int64(max(dropTimeouts*d.Node.ElectionTicks, 2*round)) {
		s.lastUsed.Store(now) // so that the next tick does not ask again
		d.ApplyStage.Enqueue(Task{dropSnapshot: true})
	}
}

// commitBeforeQuiescing requests the commit that a later tick would have requested, because a quiescent group gets no ticks. A group
// quiesces only after it has applied every entry, so a request that is already queued covers them all.
func (d *Driver) commitBeforeQuiescing() {
	if c := &d.Applier.stateCommits; c.first.Load() != 0 && c.requested.CompareAndSwap(false, true) {
		d.ApplyStage.Enqueue(Task{commit: true})
	}
}

// sinceCommitSlot returns the time since this member's last slot for a periodic commit. A large commit delays the fsyncs of the WAL, so the
// slots of the voters, and of a node's groups, are spread over commitTime. Clock skew only makes slots overlap.
func (d *Driver) sinceCommitSlot() time.Duration {
	voters := d.conf.Load().GetVoters()
	rank := slices.Index(voters, d.Node.ID())
	if rank < 0 || len(voters) == 1 {
		return commitTime
	}
	offset := commitTime*time.Duration(rank)/time.Duration(len(voters)) + time.Duration(d.ID)*d.Node.Tick
	return (time.Duration(d.Node.Clock.Now().Wall) + offset).Abs() % commitTime
}

// dropSnapshot removes the snapshot that was taken for peers. If a peer has asked for it meanwhile, it stays until a
// later tick tries again.
func (a *Applier) dropSnapshot() {
	s := &a.group.Snapshots
	index := s.index()
	if index == 0 || a.snapshotting || s.hasPins() {
		return
	}
	s.newest.Store(nil)
	a.trimTo(a.stateCommits.tail)
	s.removeBefore(index + 1)
}
