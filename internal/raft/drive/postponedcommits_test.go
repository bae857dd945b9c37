package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// fullStage is a RetryingStore in which each entry makes a commit due.
type fullStage struct {
	*countedStage
	isFull, lacksSpace bool
	attempts           int
}

func (s *fullStage) LacksSpace() bool     { return s.lacksSpace }
func (s *fullStage) ReusableBytes() int64 { return 0 }

func (s *fullStage) Commit() error {
	s.attempts++
	if s.lacksSpace = s.isFull; s.isFull {
		return ErrCommitPostponed
	}
	return s.countedStage.Commit()
}

func (s *fullStage) ApplyEntry(e *pb.Entry, _ *pb.ConfState, _ func(int, []byte, error)) error {
	if s.index++; e.GetIndex() != s.index {
		panic("entry out of order")
	}
	s.pending += commitCommands
	return nil
}

func TestPostponedCommitBoundsMemoryAndRetainsTheLog(t *testing.T) {
	d, counted := newCounted(t, []uint64{1}, 30)
	a, s := d.Applier, &fullStage{countedStage: counted}
	a.state, d.DiskState, d.Node.SnapshotEntries = s, s, 1
	applyRange := func(first, last uint64) {
		task := &replica.Apply{}
		for index := first; index <= last; index++ {
			task.Entries = append(task.Entries, &pb.Entry{Index: new(index), Data: []byte{1}})
		}
		a.Do(Task{apply: task})
	}
	applyRange(2, 10)
	s.isFull, s.attempts = true, 0
	applyRange(11, 20)
	applyRange(21, 30)
	if why := d.Failure(); why != nil {
		t.Fatalf("the group has stopped: %s", *why)
	}
	if !a.IsPaused() || !a.RejectsCommands() || s.pending != pauseCommands || s.attempts != 1 {
		t.Errorf("paused %v, rejecting %v, %d uncommitted after %d attempts", a.IsPaused(), a.RejectsCommands(), s.pending, s.attempts)
	}
	if first := d.RaftLog().FirstIndex(); first != 11 || a.PersistedIndex() != 10 {
		t.Errorf("the log starts at %d, and the last commit is %d; want 11 and 10", first, a.PersistedIndex())
	}
	if !d.hasSnapshotWork() {
		t.Error("the group may quiesce, and would then not retry")
	}

	s.isFull = false
	d.Node.Disk.full.Store(true) // only a commit lets the log shrink
	a.Do(Task{commit: true})
	f := d.Events.(*fake)
	f.tasks = nil
	d.tickDiskState()
	for _, task := range f.tasks {
		a.Do(task)
	}
	if a.IsPaused() || a.RejectsCommands() || a.PersistedIndex() != 30 {
		t.Errorf("with space: paused %v, rejecting %v, last commit %d", a.IsPaused(), a.RejectsCommands(), a.PersistedIndex())
	}
}
