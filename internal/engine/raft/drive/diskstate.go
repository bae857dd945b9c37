package drive

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// A state machine may store its state on disk (contract.Durable). That state then takes the place of periodic snapshots:
//
//   - Each commit of the state records its applied index, and a restart replays the log from there. The log is compacted up to
//     that index, except for a tail that lets slow followers catch up without a snapshot.
//   - A snapshot is written only when a peer needs one and cannot use the state's file (statefile.go), and is deleted afterwards.
//   - A state that is corrupted, missing, or older than the start of the log is restored from a local snapshot or a peer's.
//
// Invariants: an entry is durable in the log before it is applied, so a state that is ahead of the log proves that the log has
// lost its tail. A snapshot that replaces the log is durable before the log is reset, and is retained until the restored state
// is committed.

// StateStore is the on-disk state of a group's state machine.
type StateStore interface {
	// Open opens the state, and reports whether it has a commit. The error wraps contract.ErrCorrupt if the state must be
	// replaced.
	Open() (found bool, err error)
	// Replace renames the existing state and opens an empty one.
	Replace() error
	// Commit makes the state durable as of the last entry applied.
	Commit() error
}

// openDiskState opens the on-disk state, if the state machine has one, and records its position. isAhead reports that the state has
// applied an entry that the log lacks.
func (s *Startup) openDiskState() (isAhead bool, err error) {
	g := s.group
	if g.DiskState == nil {
		return false, nil
	}
	s.diskStateAtStart.Store(nil)
	found, err := s.openGuarded()
	if errors.Is(err, contract.ErrCorrupt) {
		g.Logger.Error("on-disk state is corrupted, rebuilding it", "error", err)
		g.Observer.Emit(Notification{Kind: CorruptionFound, Detail: err.Error()})
		g.Applier.stateCommits.failure, err = err, g.DiskState.Replace()
	}
	if err != nil {
		return false, fmt.Errorf("node: open the state of group %d: %w", g.ID, err)
	}
	if !found {
		return false, nil
	}
	s.diskStateAtStart.Store(new(g.Applier.appliedManifest()))
	return s.replacesLog(s.diskStateAtStart.Load()) && !s.predatesLogReset(s.diskStateAtStart.Load()), nil
}

// snapshotForRecovery saves a sole voter's Store, which may have the only copy of the writes that the log has lost.
// connect recover cannot read a Store, but it can continue the log after a snapshot.
func (s *Startup) snapshotForRecovery() (err error) {
	defer s.group.recoverAsError(&err, "state machine snapshot", 0)

	isCurrent := func(m snap.Manifest) bool { return m.Index == s.diskStateAtStart.Load().Index }
	if slices.ContainsFunc(s.group.Snapshots.Store.List(), isCurrent) {
		return nil
	}

	a := s.group.Applier
	for {
		job := a.newSnapshotJob(a.state.Capture(a.reserveCopy))
		job.writeIfLive()
		job.complete()
		if !errors.Is(job.err, ErrDryRun) { // a dry run is not repeated for the same index
			return job.err
		}
	}
}

// HasState reports whether a group that has not started has a non-empty on-disk state.
func (s *Startup) HasState() bool {
	m := s.diskStateAtStart.Load()
	return m != nil && m.Index > 0
}

// openGuarded opens the state and converts a panic to an error. No caller on this goroutine recovers panics.
func (s *Startup) openGuarded() (found bool, err error) {
	defer s.group.recoverAsError(&err, "state machine", 0)
	return s.group.DiskState.Open()
}

// resumeFromDiskState resumes from the on-disk state, unless entries after it have been compacted. The state contains only committed
// entries, so a log that is behind it or conflicts with it is reset.
func (s *Startup) resumeFromDiskState(mark wal.Mark) (taken bool, err error) {
	m, a := s.diskStateAtStart.Load(), s.group.Applier
	if m == nil || m.Index < mark.Index {
		return false, nil
	}
	if !s.continuesFrom(m, mark) && !s.replacesLog(m) {
		return false, nil
	}
	if err := s.resetLogAfter(m); err != nil {
		return false, err
	}
	s.group.replicatedClock.Observe(m.Time, s.group.Node.Clock.Now())
	a.publish()
	a.observeCatalog()
	a.resetCommits(m.Index)
	s.group.Snapshots.removeBefore(m.Index + 1) // a snapshot may be left from an earlier restore
	return true, nil
}

// discardDiskState replaces the state on disk with an empty one, if it does not fit the log or a snapshot was only partly restored into
// it.
func (s *Startup) discardDiskState() error {
	g := s.group
	isEmpty := s.diskStateAtStart.Load() == nil && !g.Applier.partlyRestored
	if g.DiskState == nil || isEmpty {
		return nil
	}
	if m := s.diskStateAtStart.Load(); m != nil {
		g.Applier.stateCommits.failure = fmt.Errorf("the state on disk ends at index %d, term %d, which does not match the log", m.Index, m.Term)
		g.Logger.Error("discarding on-disk state that does not match the log", "index", m.Index, "term", m.Term, "log_begins", g.RaftLog().Mark().Index+1)
	}
	s.diskStateAtStart.Store(nil)
	g.Applier.partlyRestored = false
	return g.DiskState.Replace()
}
