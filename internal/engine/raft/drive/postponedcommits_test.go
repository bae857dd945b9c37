package drive

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// fullStage is a RetryingStore in which each entry makes a commit due.
type fullStage struct {
	*countedStage
	isFull, lacksSpace bool
	attempts           int
}

func (s *fullStage) LacksSpace() bool { return s.lacksSpace }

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

func newFullStage(t *testing.T, isFull bool) (*Driver, *fullStage) {
	d, counted := newCounted(t, []uint64{1}, 30)
	s := &fullStage{countedStage: counted, isFull: isFull}
	d.Applier.state, d.DiskState, d.Node.SnapshotEntries = s, s, 1
	return d, s
}

func applyRange(d *Driver, first, last uint64) {
	task := &replica.Apply{}
	for index := first; index <= last; index++ {
		task.Entries = append(task.Entries, &pb.Entry{Index: new(index), Data: []byte{1}})
	}
	d.Applier.Do(Task{apply: task})
}

func TestPostponedCommitBoundsMemoryAndRetainsTheLog(t *testing.T) {
	d, s := newFullStage(t, false)
	a := d.Applier
	applyRange(d, 2, 10)
	s.isFull, s.attempts = true, 0
	applyRange(d, 11, 20)
	applyRange(d, 21, 30)
	if why := d.Failure(); why != nil {
		t.Fatalf("the group has stopped: %s", *why)
	}
	if !a.IsPaused() || !a.RejectsCommands() || s.pending != pauseCommands || s.attempts != 1 {
		t.Errorf("IsPaused() = %v, RejectsCommands() = %v, pending = %d, attempts = %d; want true, true, pauseCommands, 1",
			a.IsPaused(), a.RejectsCommands(), s.pending, s.attempts)
	}
	if first := d.RaftLog().FirstIndex(); first != 11 || a.PersistedIndex() != 10 {
		t.Errorf("FirstIndex() = %d, PersistedIndex() = %d; want 11 and 10", first, a.PersistedIndex())
	}
	if !d.hasSnapshotWork() {
		t.Error("hasSnapshotWork() = false, want true so that the commit is retried")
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
		t.Errorf("after freeing space: IsPaused() = %v, RejectsCommands() = %v, PersistedIndex() = %d; want false, false, 30",
			a.IsPaused(), a.RejectsCommands(), a.PersistedIndex())
	}
}

func TestSupersededEntriesDoNotAdvanceTheClock(t *testing.T) {
	d, s := newFullStage(t, true)
	applyRange(d, 2, 10) // at the monotonic time 0

	// An hour later, a snapshot is restored, as in loadSnapshot.
	now, clock := clocks.Moment{Reading: clocks.Reading{Mono: int64(time.Hour)}}, int64(100*time.Hour)
	s.Init(apply.Position{Index: 20, Term: 1, Clock: clock, Members: d.Applier.Membership().ConfState}, nil)
	s.index = 20
	d.replicatedClock.Observe(clock, now)
	d.Applier.publish()

	d.Applier.Do(Task{})
	if ahead := time.Duration(d.ReplicatedTime(now) - clock); ahead != 0 || d.Applier.IsPaused() {
		t.Errorf("the replicated time is %v ahead, IsPaused() = %v; want 0, false", ahead, d.Applier.IsPaused())
	}
}

// A group can quiesce before its next periodic commit is due, for example right after an election.
func TestQuiescingCommitsTheState(t *testing.T) {
	d, s := newFullStage(t, false)
	s.index++
	if err := d.Applier.recordApplied(1); err != nil || d.Applier.PersistedIndex() == s.index {
		t.Fatalf("setup: recordApplied() = %v, want nil and an uncommitted entry", err)
	}
	f := d.Events.(*fake)
	f.tasks = nil
	d.quiesce()
	for _, task := range f.tasks {
		d.Applier.Do(task)
	}
	if got := d.Applier.PersistedIndex(); got != s.index {
		t.Errorf("PersistedIndex() = %d, want %d", got, s.index)
	}
}

// A group may quiesce during a slow commit. If the commit is postponed, it must wake the group so that it is retried.
func TestPostponedCommitWakesTheGroup(t *testing.T) {
	d, s := newFullStage(t, true)
	s.index++
	d.Applier.Do(Task{commit: true})
	in := d.Events.Close()
	if degree, _ := in.activity(2); degree == activityNone {
		t.Error("a quiesced group would not retry the commit")
	}
}

func TestBacklogAdmitsSystemCommandsThatCanBeApplied(t *testing.T) {
	d, _ := newFullStage(t, true)
	d.Role.Store(uint64(raft.StateLeader))
	rejects := func(isSystem bool) bool {
		return errors.Is(d.Check(&Call{Group: d.Group, System: isSystem}, true), ErrDiskFull)
	}
	applyRange(d, 2, 3)
	if !rejects(false) || rejects(true) {
		t.Errorf("at rejectCommands: command rejected: %v, system command rejected: %v; want true, false", rejects(false), rejects(true))
	}
	applyRange(d, 4, 5)
	if !rejects(true) {
		t.Error("at pauseCommands: a system command is accepted, and would block reads")
	}
}

func TestPausedReplicaDeclinesLeadership(t *testing.T) {
	d, _ := newFullStage(t, true)
	applyRange(d, 2, 10)
	if !d.declinesTransfer(&pb.Message{Type: pb.MsgTimeoutNow.Enum()}) {
		t.Error("a replica that cannot serve reads accepts the leadership")
	}
}

func TestBacklogOfOtherCommandsAdmitsDeletes(t *testing.T) {
	d, _ := newFullStage(t, true)
	d.Role.Store(uint64(raft.StateLeader))
	d.Node.Disk.MayFree = func(command []byte) bool { return string(command) == "delete" }
	rejects := func(command string) bool {
		c := &Call{Group: d.Group}
		c.Payload = []byte(command)
		return errors.Is(d.Check(c, true), ErrDiskFull)
	}
	applyRange(d, 2, 3)
	if !rejects("put") || rejects("delete") {
		t.Errorf("at rejectCommands: put rejected: %v, delete rejected: %v; want true, false", rejects("put"), rejects("delete"))
	}
	applyRange(d, 4, 4)
	if !rejects("delete") || d.Applier.IsPaused() {
		t.Errorf("at rejectExempt: delete rejected: %v, paused: %v; want true, false", rejects("delete"), d.Applier.IsPaused())
	}
}

// checkedStage is a fullStage whose replay by a new binary is checked up to entry 20.
type checkedStage struct{ *fullStage }

func (checkedStage) CheckEnd() uint64 { return 20 }

// Only a commit ends a pause, and no commit starts before the end of the check.
func TestCheckedReplayEndsAlthoughTheStateLacksSpace(t *testing.T) {
	d, s := newFullStage(t, false)
	d.Applier.state, s.lacksSpace = checkedStage{s}, true // as after a load that could not finish the last commit
	d.Commit.Store(30)

	applyRange(d, 2, 30)
	if d.Applier.Applied() > 20 || s.attempts != 0 {
		t.Fatalf("applied %d entries with %d commits, want at most 20 and none", d.Applier.Applied(), s.attempts)
	}
	d.Applier.Do(Task{commit: true})
	if got := d.Applier.PersistedIndex(); got != 20 {
		t.Errorf("PersistedIndex() = %d, want 20", got)
	}
}

// newLaggingReplay returns a replica that has applied its stored commit index, 10, which a crash has
// left below the end of the check.
func newLaggingReplay(t *testing.T) *Driver {
	d, s := newFullStage(t, false)
	d.Applier.state = checkedStage{s}
	d.Commit.Store(10)
	applyRange(d, 2, 10)
	return d
}

// A node that is short of space makes such a request as soon as the group has started.
func TestRequestStoresNoUncheckedStateUnlessTheLogIsFull(t *testing.T) {
	d := newLaggingReplay(t)
	d.Node.Peers.now.Add(1000)
	request := func() (err error) {
		d.Applier.Do(Task{snapshotWaiter: func(_ uint64, result error) { err = result }})
		return err
	}

	if err := request(); err == nil || d.Applier.PersistedIndex() != 0 {
		t.Errorf("got %v and a commit at index %d, want an error and none", err, d.Applier.PersistedIndex())
	}
	d.Node.Disk.full.Store(true)
	if err := request(); err != nil || d.Applier.PersistedIndex() != 10 {
		t.Errorf("with a full log: got %v and a commit at index %d, want nil and 10", err, d.Applier.PersistedIndex())
	}
}

func TestPeerGetsUncheckedStateOnlyIfTheReplayMakesNoProgress(t *testing.T) {
	d := newLaggingReplay(t)
	d.Node.Peers.now.Add(1000)

	for range 3 * d.Node.ElectionTicks {
		d.Applier.Do(Task{snapshotForPeer: true})
		d.Node.Peers.now.Add(1)
	}
	if got := d.Applier.PersistedIndex(); got != 0 {
		t.Errorf("PersistedIndex() = %d during the wait, want 0", got)
	}
	d.Applier.Do(Task{snapshotForPeer: true})
	if got := d.Applier.PersistedIndex(); got != 10 {
		t.Errorf("PersistedIndex() = %d after the wait, want 10", got)
	}
}

// After a WAL reset, the recorded entries may be ahead of the group's whole log.
func TestCatchingUpEndsTheWaitForTheReplayCheck(t *testing.T) {
	d := newLaggingReplay(t)
	d.Applier.Do(Task{Reads: []replica.ReadRound{{Index: 10, Reads: []replica.Read{probe{}}}}})

	d.Applier.Do(Task{commit: true})
	if got := d.Applier.PersistedIndex(); got != 10 {
		t.Errorf("PersistedIndex() = %d, want 10", got)
	}
}
