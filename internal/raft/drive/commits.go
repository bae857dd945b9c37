package drive

import (
	"fmt"
	"sync/atomic"
	"time"
)

// When a state on disk is committed. Each commit costs syncs, and what it writes grows with what was changed, so that commits
// that are larger save little after a while: commands wait meanwhile, and memory holds what was changed.
const (
	commitCommands = 2000
	commitBytes    = 8 << 20
	// commitCommandsMax is how many commands wait for a commit while the disk is full.
	commitCommandsMax = 20 * commitCommands
	// commitTime is for how long something may be applied and not committed, and commitIdleTime the same while nothing
	// more comes.
	commitTime     = time.Second
	commitIdleTime = 200 * time.Millisecond
)

// dropTimeouts is after how many election timeouts a snapshot for peers is removed that none has asked for.
const dropTimeouts = 10

// commits is how far the state on disk is. The apply stage has it; what is atomic any goroutine may read.
type commits struct {
	index    atomic.Uint64 // of the last commit
	first    atomic.Int64  // the tick of the first entry since, 0 = there is none
	last     atomic.Int64  // the tick of the last entry
	asked    atomic.Bool   // a commit is on its way to the stage
	bytes    int64         // applied since
	tail     uint64        // the log is truncated up to here next
	snapshot uint64        // index of the snapshot that is being taken
	failure  error         // why the state on disk was of no use at the start
}

// beginCommits notes that the state is committed up to an index, from which the group goes on.
func (a *Applier) beginCommits(index uint64) {
	c, mark := &a.commits, a.group.Wal().Mark().Index
	c.index.Store(index)
	c.first.Store(0)
	c.bytes, c.tail, a.entriesSince, a.bytesSince = 0, mark, 0, 0
	// A node that restarts often must not keep everything.
	if keep := a.group.Node.SnapshotEntries; index > mark+keep {
		c.tail = index - keep
		a.trimTo(c.tail)
	}
}

// noteEntry counts an entry that was applied, and commits when there is enough.
func (a *Applier) noteEntry(bytes int) error {
	a.entriesSince++
	a.bytesSince += int64(bytes)
	if a.group.State == nil {
		return nil
	}
	c, now := &a.commits, max(1, a.group.Node.Peers.Ticks())
	c.bytes += int64(bytes)
	c.last.Store(now)
	if c.first.Load() == 0 {
		c.first.Store(now)
	}
	if a.stage.Uncommitted() < commitCommands && c.bytes < commitBytes {
		return nil
	}
	return a.commit()
}

// commit makes the state durable, and lets the log go that it stands for. While the disk is full it waits: a commit that finds no
// room would stop the group. It gives up the tail of the log then, which may make room.
func (a *Applier) commit() error {
	if a.group.Node.Disk.Refuses() && a.stage.Uncommitted() < commitCommandsMax {
		if c := &a.commits; c.tail < c.index.Load() {
			c.tail = c.index.Load()
			a.trimTo(c.tail)
		}
		return nil
	}
	if err := a.commitState(); err != nil {
		return err
	}
	a.trim()
	return nil
}

func (a *Applier) commitState() error {
	c, index := &a.commits, a.stage.Index()
	if a.group.State == nil || c.index.Load() == index {
		return nil
	}
	if err := a.group.State.Commit(); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	c.index.Store(index)
	c.first.Store(0)
	c.bytes = 0
	return nil
}

// trim truncates the log. As with snapshots, it keeps between one and two times what the options say, so that a follower that
// was away for a short time needs no snapshot. Without followers it keeps nothing that is committed.
func (a *Applier) trim() {
	c, o, s := &a.commits, &a.group.Node.Options, &a.group.Snapshots
	index := c.index.Load()
	if s.unreadable.Swap(false) {
		s.stale.Store(true) // the log does not go on after it
		a.group.truncate(index)
		return
	}
	if a.entriesSince < o.SnapshotEntries && a.bytesSince < o.SnapshotBytes {
		return
	}
	if len(AllIDs(a.Membership().State)) == 1 {
		c.tail = index
	}
	a.trimTo(c.tail)
	c.tail, a.entriesSince, a.bytesSince = index, 0, 0
}

// trimTo truncates the log up to an index, but for what peers need that are brought up with a snapshot. From when one is taken
// until it is sent, no pin says so.
func (a *Applier) trimTo(index uint64) {
	s := &a.group.Snapshots
	if held := s.pinned.Load(); a.snapshotting {
		index = min(index, a.commits.snapshot)
	} else if newest := s.index(); newest != 0 && (held == nil || len(*held) == 0) {
		index = min(index, newest)
	}
	s.oldest.Store(index)
	a.group.removeUnneeded()
}

// serveBeside answers a read that may take long, beside the stage and from the last commit. If that lacks what the read must find
// there is another one first, which serves all reads that wait.
func (a *Applier) serveBeside(call *Call, index uint64) error {
	if index > a.commits.index.Load() {
		if err := a.commit(); err != nil {
			call.Finish(Result{}, fmt.Errorf("%w: %w", ErrGroupFailed, err))
			return err
		}
		if index > a.commits.index.Load() { // the disk is full
			answer, err := a.query(a.stage.Query, call.Payload)
			return a.endQuery(call, a.Applied(), answer, err)
		}
	}
	view, index := a.stage.View(), a.commits.index.Load()
	a.group.Env.Query(func() {
		answer, err := a.query(view, call.Payload)
		if err = a.endQuery(call, index, answer, err); err != nil {
			a.group.Fail(err)
		}
	})
	return nil
}

// Committed returns the index that the state on disk reaches; 0 = the state is in memory.
func (a *Applier) Committed() uint64 { return a.commits.index.Load() }

// commitRestored commits a state that was restored from a snapshot, which may be removed then, or that is new.
func (a *Applier) commitRestored() error {
	if a.group.State == nil {
		return nil
	}
	a.commits.index.Store(0)
	if err := a.commitState(); err != nil {
		return err
	}
	a.beginCommits(a.stage.Index())
	return nil
}

// tendState commits the state on disk if a task asks for that. A caller of Snapshot is told when the state is durable, and a
// snapshot for peers is written from what is committed.
func (a *Applier) tendState(t *Task) error {
	if a.group.State == nil {
		return nil
	}
	if t.commit {
		a.commits.asked.Store(false)
	}
	// Raft asks for a snapshot with every heartbeat, also while one is being taken. Each commit would make the file grow by its list of
	// free pages then, because a transaction reads it.
	takes := t.snapshot && !a.snapshotting && a.group.Snapshots.forPeers(a.Membership().State) == nil
	if t.commit || takes || t.waiter != nil {
		if err := a.commit(); err != nil {
			return err
		}
	}
	if t.waiter != nil {
		var err error
		if a.commits.index.Load() != a.stage.Index() {
			err = ErrDiskFull
		}
		t.waiter(a.commits.index.Load(), err)
		t.waiter = nil
	}
	if t.drop {
		a.dropSnapshot()
	}
	return nil
}

// commitLast commits when the stage has done its last task, unless the state is not to be trusted.
func (a *Applier) commitLast() {
	if a.group.State == nil || a.stopped || a.partlyRestored || !a.group.Begun.Load() {
		return
	}
	if err := a.commitState(); err != nil {
		a.group.Log.Error("the state was not committed: the next start applies the log again", "err", err)
	}
}

// tendState runs in a tick. It has the state committed when that is due, and a snapshot removed that no peer needs.
func (d *Driver) tendState() {
	if d.State == nil {
		return
	}
	c, now := &d.Applier.commits, d.Node.Peers.Ticks()
	isOver := func(since int64, limit time.Duration) bool { return time.Duration(now-since)*d.Node.Tick >= limit }
	if first := c.first.Load(); first != 0 && (isOver(first, commitTime) || isOver(c.last.Load(), commitIdleTime)) &&
		c.asked.CompareAndSwap(false, true) {
		d.Env.Apply(Task{commit: true})
	}
	s := &d.Snapshots
	// A member that repairs itself asks one after the other, and comes back for what was taken for it.
	round := askAgainTicks * len(AllIDs(d.conf.Load()))
	if s.newest.Load() != nil && len(d.pins) == 0 && now-s.used.Load() > int64(max(dropTimeouts*d.Node.ElectionTicks, 2*round)) {
		s.used.Store(now) // once
		d.Env.Apply(Task{drop: true})
	}
}

// dropSnapshot removes the snapshot that was taken for peers, unless one has asked for it meanwhile. Then a later tick has it
// removed.
func (a *Applier) dropSnapshot() {
	g, s := a.group, &a.group.Snapshots
	index, held := s.index(), s.pinned.Load()
	if index == 0 || a.snapshotting || held != nil && len(*held) > 0 {
		return
	}
	s.newest.Store(nil)
	a.trimTo(a.commits.tail)
	g.Env.Beside(func() {
		if err := s.Store.RemoveBefore(index + 1); err != nil {
			g.Log.Warn("snapshot not removed", "index", index, "err", err)
		}
	})
}
