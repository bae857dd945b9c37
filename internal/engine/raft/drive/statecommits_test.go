package drive

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// countedStage is a stage that has applied everything up to an index, and counts the commits of its state.
type countedStage struct {
	ReplicatedState
	index   uint64
	pending int
	commits int
}

func (s *countedStage) Index() uint64                { return s.index }
func (s *countedStage) Uncommitted() int             { return s.pending }
func (s *countedStage) IsQuick([]byte) bool          { return false }
func (s *countedStage) Query([]byte) ([]byte, error) { return []byte("applied"), nil }
func (s *countedStage) View() func([]byte) ([]byte, error) {
	return func([]byte) ([]byte, error) { return []byte("committed"), nil }
}
func (s *countedStage) Open() (bool, error) { return false, nil }
func (s *countedStage) Replace() error      { return nil }
func (s *countedStage) Commit() error       { s.commits, s.pending = s.commits+1, 0; return nil }

// newCounted returns a group whose log ends at the given index, and whose state has applied none of the entries.
func newCounted(t *testing.T, members []uint64, entries uint64) (*Driver, *countedStage) {
	t.Helper()
	_, d := newFake(t, members...)
	update := wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: entries}, Mark: &wal.Mark{Index: 1, Term: 1,
		ConfState: &pb.ConfState{Voters: members}}}
	for i := uint64(2); i <= entries; i++ {
		update.Entries = append(update.Entries, &pb.Entry{Index: new(i), Term: new(uint64(1)), Type: pb.EntryNormal.Enum()})
	}
	if err := d.Node.WAL().Append([]wal.Update{update}, true); err != nil {
		t.Fatal(err)
	}
	s := &countedStage{ReplicatedState: d.Applier.state, index: 1}
	d.Applier.state.Init(apply.Position{Index: 1, Term: 1, Members: update.Mark.ConfState}, nil)
	d.Applier.membership.Store(d.Applier.state.Membership())
	d.Applier.state, d.DiskState = s, s
	d.Started.Store(true)
	d.raftAppliedIndex.Store(entries) // Raft is notified of applied entries immediately
	return d, s
}

// The log retains one to two snapshot intervals for lagging followers. Without followers, it retains nothing that the state has
// committed.
func TestCommitsTruncateTheLog(t *testing.T) {
	const budget = 100
	for _, members := range [][]uint64{{1}, {1, 2, 3}} {
		d, s := newCounted(t, members, 1000)
		d.Node.SnapshotEntries = budget
		for s.index < 1000 {
			s.index++
			s.pending += commitCommands / 10
			if err := d.Applier.recordApplied(0); err != nil {
				t.Fatal(err)
			}
			mark, committed := d.RaftLog().Mark().Index, d.Applier.PersistedIndex()
			kept := s.index - mark
			if mark > max(committed, 1) || kept > 2*budget+10 || len(members) > 1 && s.index > budget && kept < budget {
				t.Fatalf("members %v, applied %d, persisted %d: Mark().Index = %d is out of range", members, s.index, committed, mark)
			}
		}
		if s.commits != 99 && s.commits != 100 {
			t.Errorf("%d commits for 999 entries, want one per 10", s.commits)
		}
	}
}

// A commit on a full disk would stop the group. It is skipped, and reads that would need it are served from the applied state.
func TestNoCommitWhileTheDiskIsFull(t *testing.T) {
	d, s := newCounted(t, []uint64{1, 2, 3}, 50)
	a := d.Applier
	read := func() string {
		t.Helper()
		w := &recordingWaiter{}
		call := &Call{Group: d.Group, Waiter: w}
		if err := a.serveConcurrently(call, s.index); err != nil || w.n != 1 {
			t.Fatalf("the read completed %d times, error %v; want once", w.n, err)
		}
		return string(call.Result.Answer)
	}
	s.index, s.pending = 50, 10
	d.Node.Disk.full.Store(true)
	if err := a.maintainDiskState(&Task{commit: true}); err != nil || s.commits != 0 {
		t.Errorf("full disk: commits = %d, error = %v; want 0, nil", s.commits, err)
	}
	if got := read(); got != "applied" || s.commits != 0 {
		t.Errorf("read on a full disk = %s after %d commits, want applied after 0", got, s.commits)
	}
	d.Node.Disk.full.Store(false)
	if got := read(); got != "committed" || s.commits != 1 || a.PersistedIndex() != 50 {
		t.Errorf("read = %s after %d commits up to index %d, want committed after 1 up to 50", got, s.commits, a.PersistedIndex())
	}
}

// Raft requests a snapshot with every heartbeat. That must not trigger commits while a snapshot is in progress.
func TestNoCommitForASnapshotThatIsBeingTaken(t *testing.T) {
	d, s := newCounted(t, []uint64{1, 2, 3}, 50)
	a := d.Applier
	for i, snapshotting := range []bool{false, true, true} {
		s.index, a.snapshotting = uint64(10+i), snapshotting
		if err := a.maintainDiskState(&Task{snapshotForPeer: true}); err != nil {
			t.Fatal(err)
		}
	}
	if s.commits != 1 {
		t.Errorf("%d commits, want 1", s.commits)
	}
}

// keptFiles records which snapshots are retained.
type keptFiles struct {
	noSnapshots
	before uint64
	except []uint64
}

func (s *keptFiles) RemoveBefore(index uint64, except ...uint64) error {
	s.before, s.except = index, except
	return nil
}

// newSnapshotForPeers returns a group whose state is on disk, with a snapshot of index 40 that peers can be sent.
func newSnapshotForPeers(t *testing.T) (*Driver, *keptFiles, *pb.Snapshot) {
	t.Helper()
	d, _ := newCounted(t, []uint64{1, 2, 3}, 100)
	files := &keptFiles{}
	d.Snapshots.Store = files
	manifest := snap.Manifest{Meta: snap.Meta{Group: 1, Index: 40, Term: 1, ConfState: d.Applier.Membership().ConfState}, Size: 1}
	d.Snapshots.newest.Store(&manifest)
	d.conf.Store(manifest.ConfState)
	sent, err := d.Snapshots.ForPeers()
	if err != nil {
		t.Fatal(err)
	}
	return d, files, sent
}

// One peer has received a snapshot and is catching up from the log. The file is retained, because Raft offers it to the next peer too.
func TestSnapshotIsRetainedForTheNextPeer(t *testing.T) {
	d, files, sent := newSnapshotForPeers(t)
	d.setPin(2, pin{state: pinCatchingUp, snapshot: sent, index: 40})
	d.Applier.trimTo(60)
	if m := d.Snapshots.sendable(d.Applier.Membership().ConfState); m != nil && files.before > 40 && !slices.Contains(files.except, 40) {
		t.Error("raft is offered a snapshot whose file was removed")
	}
	if first := d.RaftLog().FirstIndex(); first != 41 {
		t.Errorf("FirstIndex() = %d, want 41", first)
	}
}

// hookedStage is an on-disk state that calls a hook after each entry.
type hookedStage struct {
	*countedStage
	afterEntry func(index uint64)
}

func (s hookedStage) Index() uint64                 { return s.ReplicatedState.Index() }
func (s hookedStage) Membership() *apply.Membership { return s.ReplicatedState.Membership() }

func (s hookedStage) ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(int, []byte, error)) error {
	err := s.ReplicatedState.ApplyEntry(e, members, done)
	s.pending = commitCommands
	s.afterEntry(e.GetIndex())
	return err
}

// A lagging member applies a large batch, and commits its state several times during it. Raft is notified only at the end, and
// reads the entries if an election starts earlier, so they must remain in the log.
func TestElectionWhileManyEntriesAreApplied(t *testing.T) {
	const last = 40
	d, s := newCounted(t, []uint64{1, 2, 3}, last)
	f := d.Events.(*fake)
	d = f.start(d.Node, 1, 2, 3)
	d.Node.SnapshotEntries = 5
	s.ReplicatedState = d.Applier.state
	stage := hookedStage{s, func(index uint64) {
		for range 3 * d.Node.ElectionTicks {
			if index == last {
				d.tick(false)
			}
		}
	}}
	d.Applier.state, d.DiskState = stage, stage
	if deferred, err := d.Start(); deferred || err != nil {
		t.Fatal(deferred, err)
	}
	in := f.inbox.Take()
	d.Step(&in)
	for _, task := range f.tasks {
		d.Applier.Do(task)
	}
	if why := d.Failure(); why != nil {
		t.Fatalf("the group has stopped: %s", *why)
	}
	in = f.inbox.Take()
	d.Step(&in)
	d.Snapshots.compactLog(last - 5)
	if first := d.RaftLog().FirstIndex(); first != last-4 {
		t.Errorf("FirstIndex() = %d after Raft was notified, want %d", first, last-4)
	}
}

// An unused snapshot is scheduled for removal, but Raft starts sending it before the apply stage removes it.
func TestSnapshotIsNotRemovedDuringTransfer(t *testing.T) {
	d, files, sent := newSnapshotForPeers(t)
	d.setPin(2, pin{state: pinSending, snapshot: sent, index: 40})
	d.Applier.Do(Task{dropSnapshot: true})
	if files.before > 40 && !slices.Contains(files.except, 40) {
		t.Error("the file is removed while it is sent")
	}
	delete(d.pins, 2)
	d.publishPins()
	d.Applier.Do(Task{dropSnapshot: true})
	if files.before <= 40 {
		t.Error("the file is not removed after the transfer has ended")
	}
}

func TestLargeCommitsAreStaggered(t *testing.T) {
	const ticksPerSecond = 1000
	var lastCommits []int64
	for _, voters := range [][]uint64{{1, 2, 3}, {2, 1, 3}, {2, 3, 1}} {
		d, s := newCounted(t, []uint64{1, 2, 3}, 1)
		d.conf.Store(&pb.ConfState{Voters: voters})
		d.Node.Clock = clocks.New(func() clocks.Reading {
			now := d.Node.Peers.Ticks() * int64(time.Millisecond)
			return clocks.Reading{Wall: now, Mono: now}
		})
		var commits []int64
		for tick := int64(10); tick < 4*ticksPerSecond; tick += 10 {
			d.Node.Peers.now.Store(tick)
			size := 0
			if d.Applier.stateCommits.bytes == 0 {
				size = largeCommitBytes
			}
			if err := d.Applier.recordApplied(size); err != nil {
				t.Fatal(err)
			}
			if d.tickDiskState(); d.Applier.stateCommits.requested.Swap(false) {
				commits = append(commits, tick)
				d.Applier.resetCommits(s.index)
			}
		}
		if len(commits) < 3 || len(commits) > 4 {
			t.Fatalf("voters %v: commits at ticks %v, want one per second", voters, commits)
		}
		lastCommits = append(lastCommits, commits[len(commits)-1])
	}
	slices.Sort(lastCommits)
	if min(lastCommits[1]-lastCommits[0], lastCommits[2]-lastCommits[1]) < ticksPerSecond/4 {
		t.Errorf("last commits at ticks %v, want them at least 250 ticks apart", lastCommits)
	}
}
