package drive

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/snap"
)

// copyingState is a state that can be copied while its heap has memory.
type copyingState struct {
	ReplicatedState
	fakeHeap
	// copies and blocking count the snapshots of each kind.
	copies, blocking int
}

func (s *copyingState) Capture(reserve contract.Reserve) contract.View {
	if reserve != nil {
		if release := reserve(1); release != nil {
			s.copies++
			write := func(w io.Writer) error { _, err := w.Write(nil); return err }
			return contract.View{Kind: contract.Copied, Write: write, Close: release}
		}
	}
	return contract.LiveView(func(io.Writer) error { s.blocking++; return nil })
}

func newCopyingFollower(t *testing.T) (*testMember, *copyingState) {
	c := newTestMember(t)
	s := &copyingState{ReplicatedState: c.Applier.state}
	c.Applier.state, c.Node.Memory.Heap = s, &s.fakeHeap
	c.follow()
	return c, s
}

// grantPermit grants permits until the member has taken another snapshot.
func (c *testMember) grantPermit() {
	c.t.Helper()
	before := len(c.store.list)
	for ticks := 0; len(c.store.list) == before; ticks++ {
		if ticks > 2*c.Node.ElectionTicks {
			c.t.Fatal("no snapshot was written with a permit")
		}
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitGrant, Term: 5})
		c.tick(1)
	}
}

// Releases up to 0.12 adopt Duration, and would then pause together.
func TestCopyWaitsForItsTurnAndIsReportedSeparately(t *testing.T) {
	c, s := newCopyingFollower(t)
	c.apply(10)
	c.tick(2)
	if !c.requestedPermit() || s.copies != 0 {
		t.Fatalf("%d copies, want a permit request and none", s.copies)
	}

	c.grantPermit()
	c.tick(1)
	reportsCopy := slices.ContainsFunc(c.outbox, func(n sent) bool { return n.Kind == permitRelease && n.CopyDuration != 0 })
	if !reportsCopy || slices.ContainsFunc(c.outbox, func(n sent) bool { return n.Duration != 0 }) {
		t.Errorf("sent %+v, want a CopyDuration and no Duration", c.outbox)
	}

	c.outbox = nil
	c.apply(10)
	if c.requestedPermit() || s.copies != 2 || s.blocking != 0 || len(c.store.list) != 2 {
		t.Errorf("state %+v, want a second copy without a permit", *s)
	}
}

func TestMemberThatCannotCopyWaitsForAPermit(t *testing.T) {
	for _, isMeasured := range []bool{false, true} {
		c, s := newCopyingFollower(t)
		c.HandlePermitMessage(2, PermitMessage{Kind: permitWait, Term: 5, CopyDuration: 1})
		c.work()
		if isMeasured {
			if c.apply(10); s.copies != 1 {
				t.Fatal("the member has not adopted the short pause of another's copy")
			}
		}

		s.lacksMemory = true
		c.apply(10)
		for range 3 {
			c.HandlePermitMessage(2, PermitMessage{Kind: permitWait, Term: 5, CopyDuration: 1})
			c.tick(1)
		}
		if !c.requestedPermit() || s.blocking != 0 || c.blocking.expectedPause() != 0 || c.blocking.phase != phaseDue {
			t.Fatalf("measured %t: %d blocking snapshots, want none before the permit", isMeasured, s.blocking)
		}

		c.grantPermit()
		if s.blocking != 1 || c.blocking.writePause == 0 || c.blocking.copyPause != 0 {
			t.Errorf("measured %t: %d blocking snapshots, want one whose pause replaces that of the copy", isMeasured, s.blocking)
		}
	}
}

// The reservation still succeeds, as it may after a collection. A second copy could be dropped too, and so on without end.
func TestDroppedCopyIsReplacedByABlockingSnapshot(t *testing.T) {
	c, s := newCopyingFollower(t)
	c.expectPause(0, 1)
	s.mustDrop = true
	c.apply(10)
	c.tick(2)
	if s.copies != 1 || s.held != 0 || len(c.store.list) != 0 || !c.requestedPermit() || c.Applier.snapshotFailures != 0 {
		t.Fatalf("state %+v, want a released copy, a permit request, and neither a snapshot nor a failure", *s)
	}

	c.grantPermit()
	if s.copies != 1 || s.blocking != 1 {
		t.Fatalf("state %+v, want a blocking snapshot", *s)
	}

	s.mustDrop = false
	c.apply(10)
	if s.copies != 2 || s.blocking != 1 || len(c.store.list) != 2 {
		t.Errorf("state %+v, want the next snapshot to be copied again", *s)
	}
}

// The job outlives its view: it waits for the fsync, and then behind the backlog of the apply stage.
// The monitor would count what the view refers to as state.
func TestWrittenViewIsGarbage(t *testing.T) {
	c, frozen := newTestMember(t), new([1 << 10]byte)
	reference := weak.Make(frozen)
	job := c.Applier.newSnapshotJob(contract.FrozenView(func(w io.Writer) error {
		_, err := w.Write(frozen[:0])
		return err
	}))
	job.complete()

	runtime.GC()
	if isRetained := reference.Value() != nil; isRetained || job.err != nil {
		t.Errorf("the view is retained: %t, error %v", isRetained, job.err)
	}
}

// Otherwise a leader that copies would grant a second permit while a member of 0.12 is still writing a large state.
func TestOwnCopyDoesNotShortenThePermitsOfOthers(t *testing.T) {
	for _, pauseTicks := range []int64{1, 1_000_000} {
		c, _ := newCopyingFollower(t)
		c.blocking.isMeasured = true
		c.HandlePermitMessage(2, PermitMessage{Kind: permitWait, Term: 5, Duration: pauseTicks * int64(c.Node.Tick)})
		c.work()
		c.apply(10)
		c.grantPermit()
		c.tick(1)

		want := max(pauseTicks, stuckTimeouts*int64(c.Node.ElectionTicks))
		if limit := c.permits().stuckAfter; limit < want {
			t.Errorf("after a reported pause of %d ticks, a permit counts as stuck after %d, want at least %d", pauseTicks, limit, want)
		}
	}
}

// uncreatableSnapshots is a store on a full disk.
type uncreatableSnapshots struct{ noSnapshots }

func (uncreatableSnapshots) Create(snap.Meta) (SnapshotWriter, error) {
	return nil, errors.New("no space")
}

// freezingState counts its open views, whose Write panics.
type freezingState struct {
	ReplicatedState
	captured, open int
}

func (s *freezingState) Capture(contract.Reserve) contract.View {
	s.captured++
	s.open++
	write := func(io.Writer) error { panic("as asked") }
	return contract.View{Kind: contract.Frozen, Write: write, Close: func() { s.open-- }}
}

func TestFailedSnapshotClosesItsView(t *testing.T) {
	stores := map[string]SnapshotStore{"no file": uncreatableSnapshots{}, "panic": &memSnapshots{}}
	for name, store := range stores {
		c := newTestMember(t)
		s := &freezingState{ReplicatedState: c.Applier.state}
		c.Applier.state, c.Snapshots.Store = s, store

		c.apply(10)
		if s.captured != 1 || s.open != 0 || c.Applier.snapshotFailures != 1 || c.Failure() != nil {
			t.Errorf("%s: state %+v and %d failures, want one closed view and one failure",
				name, *s, c.Applier.snapshotFailures)
		}
	}
}

func TestCopyIsReleasedIfItsFileCannotBeCreated(t *testing.T) {
	c, s := newCopyingFollower(t)
	c.Snapshots.Store = uncreatableSnapshots{}
	c.expectPause(0, 1)
	c.apply(10)
	if s.copies != 1 || s.held != 0 {
		t.Errorf("%d copies hold %d reservations, want 1 and 0", s.copies, s.held)
	}
}
