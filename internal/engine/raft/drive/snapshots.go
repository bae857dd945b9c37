package drive

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// snapshotsRetained is the number of snapshots that a group retains. The log is compacted only up to the oldest of them, so
// a node whose newest snapshot is corrupt can recover from the older one. A node that is low on disk space retains only
// one.
const snapshotsRetained = 2

// SnapshotStore stores the snapshot files of a group. Package node implements it on top of [snap.Store].
type SnapshotStore interface {
	List() []snap.Manifest // the newest first
	Load(index uint64) (SnapshotReader, error)
	Create(snap.Meta) (SnapshotWriter, error)
	RemoveBefore(index uint64, except ...uint64) error
}

// SnapshotReader reads the state in a snapshot. Read checks each chunk; Close only releases the file.
type SnapshotReader interface {
	io.ReadCloser
	Meta() snap.Meta
}

// SnapshotWriter writes a snapshot. The snapshot is complete and durable once Commit has returned.
type SnapshotWriter interface {
	io.Writer
	Commit() (snap.Manifest, error)
	Abort() error
	// SyncIncrementally is called before a snapshot is written in the background.
	SyncIncrementally()
}

// ErrDryRun is the result of Commit if a SnapshotWriter has only counted bytes, because the snapshot
// might not have fit on the disk, and has found that it fits. The caller takes the snapshot again.
var ErrDryRun = errors.New("the dry run of the snapshot has succeeded")

// Snapshots is the snapshot state that the stages of a group share.
//
// Invariant: the log is compacted only up to an index that a durable snapshot, or a commit of an on-disk state machine,
// covers.
type Snapshots struct {
	group *Group
	Store SnapshotStore
	// newest is the manifest of the snapshot that is sent to peers; nil when there is none. The apply stage writes it.
	newest atomic.Pointer[snap.Manifest]
	// applyBlockedTotal and lastTook are the results of Stats, in nanoseconds.
	applyBlockedTotal, lastTook atomic.Int64
	// stale is set if newest cannot be sent, because it is corrupt or the entries after it are unavailable.
	stale atomic.Bool
	// requestQueued is set while a snapshot request is queued for the apply stage. It deduplicates raft's requests, which repeat
	// with every heartbeat and would pile up behind a slow task.
	requestQueued atomic.Bool
	// backoffUntil is the tick until which raft's requests are ignored; see failSnapshot.
	backoffUntil atomic.Int64
	// logUnreadable is set if a log entry cannot be read. The log is then compacted up to the next snapshot.
	logUnreadable atomic.Bool
	// lastUsed is the tick at which newest was taken or last requested for a peer.
	lastUsed atomic.Int64
	// restoring counts the snapshots that raft has accepted and the state machine has not restored yet.
	restoring atomic.Int64
	// corruptIndex is the index of the last snapshot that could not be read.
	corruptIndex atomic.Uint64
	// Rejection holds the last Rejection, until a snapshot at rejectedIndex or later is loaded. It is zero or unset otherwise. It
	// needs no file, because a restart tries the newest snapshot again.
	Rejection     atomic.Value
	rejectedIndex uint64
	// restoreErr is the error of the last intact snapshot that the state machine could not load.
	restoreErr error
	// fallbackIndex is the snapshot that was loaded in place of a rejected one, or 0.
	fallbackIndex atomic.Uint64
	// compactUpTo is the index up to which this node no longer needs the log. It is 0 until enough snapshots exist.
	compactUpTo atomic.Uint64
	// pinned lists the entries and files that followers still need; see pins.go. The event loop writes it.
	pinned  atomic.Pointer[[]retention]
	readers logReaders
}

// Newest returns the newest snapshot, nil when there is none.
func (s *Snapshots) Newest() *snap.Manifest { return s.newest.Load() }

// Restoring reports whether raft has accepted a snapshot from a leader that the state machine has not restored yet.
func (s *Snapshots) Restoring() bool { return s.restoring.Load() != 0 }

// Rejection is the error with which the state machine has rejected an intact snapshot.
type Rejection struct{ Err error }

// Error appends a text to the message, by which package overview chooses its advice.
func (r Rejection) Error() string {
	return r.Err.Error() + ` (Restore rejected an intact snapshot: see "Restore rejected a snapshot" in docs/incidents.md)`
}

func (r Rejection) Unwrap() error { return r.Err }

// recordRestore records the result of restoring the intact snapshot at index. It returns err, as a
// Rejection if the user's Restore has caused it. An error of Connect's decoder has its own advice,
// so it is reported as a Rejection only once the group has started from an older snapshot.
func (s *Snapshots) recordRestore(index uint64, err error) error {
	switch {
	case err == nil && index >= s.rejectedIndex:
		s.fallbackIndex.Store(0)
		s.Rejection.Store(Rejection{})
	case err == nil && s.group.DiskState == nil:
		s.fallbackIndex.Store(index)
		s.Rejection.Store(Rejection{s.restoreErr})
	case err != nil && !errors.Is(err, apply.ErrPreamble):
		s.rejectedIndex, s.restoreErr = max(s.rejectedIndex, index), err
		if s.group.HasUserRestore {
			err = Rejection{err}
			s.Rejection.Store(err)
		}
	}
	return err
}

// retainedFallback returns the index of the snapshot that must stay with its log, because the state
// machine may reject every later one too. It returns 0 if there is none, or if the disk is short.
func (s *Snapshots) retainedFallback() uint64 {
	index, disk := s.fallbackIndex.Load(), &s.group.Node.Disk
	isDiskShort := disk.Shortage() >= Tight || disk.WALVolumeTight.Load()
	if isDiskShort || index < s.group.RaftLog().Mark().Index {
		return 0
	}
	return index
}

// Stats returns how long snapshots have paused apply since startup, and how long the newest one took to become durable, or 0.
func (s *Snapshots) Stats() (paused, took time.Duration) {
	return time.Duration(s.applyBlockedTotal.Load()), time.Duration(s.lastTook.Load())
}

// index returns the index of the newest snapshot, 0 when there is none.
func (s *Snapshots) index() uint64 {
	if m := s.newest.Load(); m != nil {
		return m.Index
	}
	return 0
}

// publishSnapshot makes the snapshot at index the newest one, and compacts up to the oldest retained snapshot. It ignores
// files with a higher index: they were received from a leader, and raft has not accepted them yet.
func (a *Applier) publishSnapshot(index uint64) error {
	g, s := a.group, &a.group.Snapshots
	if index < max(s.index(), a.stateCommits.installed) {
		return nil // a newer snapshot or state file has superseded it
	}
	keep := snapshotsRetained
	if g.Node.Disk.Shortage() >= Tight {
		keep = 1
	}
	var kept []snap.Manifest
	for _, m := range s.Store.List() {
		if m.Index <= index && len(kept) < keep {
			kept = append(kept, m)
		}
	}
	if len(kept) == 0 || kept[0].Index != index {
		return fmt.Errorf("node: snapshot %d of group %d no longer exists", index, g.ID)
	}
	s.lastUsed.Store(g.Node.Peers.Ticks())
	s.newest.Store(&kept[0])
	s.stale.Store(false)
	if s.logUnreadable.Swap(false) {
		s.compactLog(index)
		return nil
	}
	if len(kept) < keep || g.DiskState != nil { // an on-disk state machine compacts the log when it commits
		return nil
	}
	s.compactUpTo.Store(kept[len(kept)-1].Index)
	s.compact()
	return nil
}

// compact removes old snapshots and compacts the log. It retains the files and entries that a follower, a backup or the
// next restart still needs.
func (s *Snapshots) compact() {
	oldest := s.compactUpTo.Load()
	if oldest == 0 {
		return // too few snapshots
	}
	upTo, keepIndexes := oldest, []uint64(nil)
	if fallback := s.retainedFallback(); fallback != 0 {
		upTo, keepIndexes = min(upTo, fallback), []uint64{fallback}
	}
	for _, retention := range s.retentions(oldest) {
		upTo = min(upTo, retention.index)
		if retention.snapshot != 0 {
			keepIndexes = append(keepIndexes, retention.snapshot)
		}
	}
	// An on-disk state machine may compact the log past the newest snapshot, which makes that snapshot useless to followers.
	newest := s.index()
	if leavesGap := s.group.DiskState != nil && newest < upTo; leavesGap {
		s.stale.Store(true)
	} else {
		keepIndexes = append(keepIndexes, newest)
	}
	s.removeBefore(oldest, keepIndexes...)
	s.compactLog(upTo)
}

// removeBefore removes the snapshots before index in the background, except for the listed ones.
func (s *Snapshots) removeBefore(index uint64, except ...uint64) {
	s.group.ApplyStage.RunInBackground(func() {
		if err := s.Store.RemoveBefore(index, except...); err != nil {
			s.group.Logger.Warn("failed to remove old snapshots", "before", index, "error", err)
		}
	})
}

// compactLog discards the entries up to index, on the log writer. It retries after a tick if the disk is full, or if raft's
// applied index is still below index, which can happen with an on-disk state machine.
func (s *Snapshots) compactLog(index uint64) {
	g, n := s.group, s.group.Node
	n.Process.Maintain(func() {
		if g.Halted.Load() {
			return
		}
		upTo := index
		if g.Started.Load() && g.Failure() == nil {
			upTo = min(index, g.raftAppliedIndex.Load())
		}
		err := n.WAL().Compact(g.ID, upTo)
		isPartial := err == nil && upTo < index
		if isPartial || errors.Is(err, wal.ErrDiskFull) {
			n.Process.MaintainNextTick(func() { s.compactLog(index) })
			return
		}
		if err != nil {
			n.Process.Fail(fmt.Errorf("node: compact the log of group %d up to %d: %w", g.ID, upTo, err))
		}
	})
}

// backoffTicks returns 2^n-1 ticks, limited to one election timeout.
func (o *Options) backoffTicks(n int) int { return min(1<<min(n, 10)-1, o.ElectionTicks) }

// CompactUnreadableLog takes a snapshot and compacts the log up to it, in order to discard an unreadable entry. Such an
// entry prevents the WAL, which all groups share, from freeing segments. Followers that need the discarded entries receive
// the snapshot.
func (s *Snapshots) CompactUnreadableLog() {
	if s.group.Started.Load() {
		s.logUnreadable.Store(true)
		if s.group.DiskState != nil {
			s.group.ApplyStage.Enqueue(Task{commit: true}) // a commit serves in place of a snapshot
			return
		}
		s.stale.Store(true)
		s.requestForPeers()
	}
}
