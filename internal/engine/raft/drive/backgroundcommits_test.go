package drive

import (
	"errors"
	"testing"
)

// backgroundStage is a BackgroundStore whose commits are due after scale entries.
type backgroundStage struct {
	*fullStage
	scale, writing, started int
	failure                 error
}

func (s *backgroundStage) CommitScale() int    { return s.scale }
func (s *backgroundStage) CommitScaleMax() int { return s.scale }

func (s *backgroundStage) StartCommit() (func(), error) {
	s.writing, s.pending = s.pending, 0
	s.started++
	return func() {}, nil
}

func (s *backgroundStage) FinishCommit() (bool, error) {
	if s.isFull {
		s.pending += s.writing
	}
	return !s.isFull, s.failure
}

// newBackgroundStage returns a group that has started a commit at index 5, and applied one more entry.
func newBackgroundStage(t *testing.T) (*Driver, *backgroundStage) {
	d, full := newFullStage(t, false)
	s := &backgroundStage{fullStage: full, scale: 4}
	d.DiskState = s
	applyRange(d, 2, 6)
	return d, s
}

func TestLogIsCompactedOnlyUpToFinishedCommits(t *testing.T) {
	d, s := newBackgroundStage(t)
	want := func(when string, started int, durable uint64) {
		t.Helper()
		if index, mark := d.Applier.PersistedIndex(), d.RaftLog().Mark().Index; s.started != started || index != durable || mark != max(1, durable) {
			t.Fatalf("%s: %d commits started, durable up to %d, compacted up to %d; want %d and %d", when, s.started, index, mark, started, durable)
		}
	}
	want("during the first commit", 1, 0)
	applyRange(d, 7, 10)
	want("after the second commit has reached its limit", 2, 5)
	d.Applier.Do(Task{commitWritten: 5})
	d.Applier.Do(Task{commit: true})
	want("after an outdated notification and a tick", 2, 5)
	d.Applier.Do(Task{commitWritten: 9})
	want("without another tick", 3, 9)
	var reported uint64
	d.Applier.Do(Task{snapshotWaiter: func(index uint64, _ error) { reported = index }})
	if reported != 10 || s.commits != 0 {
		t.Errorf("a snapshot request returned index %d after %d synchronous commits, want 10 and 0", reported, s.commits)
	}
}

func TestBackgroundCommitWithoutSpaceIsPostponed(t *testing.T) {
	d, s := newBackgroundStage(t)
	a := d.Applier
	s.isFull = true
	a.Do(Task{commitWritten: 5})
	if !d.StateLacksSpace() || a.RejectsCommands() || a.PersistedIndex() != 0 {
		t.Fatalf("StateLacksSpace() = %v, RejectsCommands() = %v, PersistedIndex() = %d; want true, false, 0",
			d.StateLacksSpace(), a.RejectsCommands(), a.PersistedIndex())
	}
	applyRange(d, 7, 20)
	s.isFull = false
	a.Do(Task{commit: true})
	if a.PersistedIndex() != 17 {
		t.Errorf("PersistedIndex() = %d, want 17, where apply paused", a.PersistedIndex())
	}
}

func TestFailedBackgroundCommitStopsTheGroup(t *testing.T) {
	d, s := newBackgroundStage(t)
	s.failure = errors.New("fsync failed")
	d.Applier.Do(Task{commitWritten: 5})
	if d.Failure() == nil || d.Applier.PersistedIndex() != 0 {
		t.Errorf("Failure() = %v, PersistedIndex() = %d; want a failure and 0", d.Failure(), d.Applier.PersistedIndex())
	}
}
