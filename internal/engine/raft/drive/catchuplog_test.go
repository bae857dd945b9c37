package drive

import (
	"math"
	"testing"
)

type largeStage struct {
	*countedStage
	bytes   int64
	entries uint64
}

func (s *largeStage) CatchUpLimits() (int64, uint64) { return s.bytes, s.entries }

// newLarge returns a follower with the entries 2 to 1001, which all fit in the catch-up limits. Member 3 is down.
func newLarge(t *testing.T) (*Driver, *largeStage) {
	t.Helper()
	d, counted := newCounted(t, []uint64{1, 2, 3}, 1001)
	s := &largeStage{counted, d.RaftLog().Bytes(), math.MaxUint64}
	d.DiskState, d.Applier.stateCommits.minMatch = s, math.MaxUint64
	d.Node.Peers = NewPeers(1)
	d.Node.Peers.recordHeartbeat(2, 1)
	return d, s
}

func TestLogIsRetainedForCatchUp(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(*Driver, *largeStage)
		want   uint64
	}{
		{"a member is down", func(*Driver, *largeStage) {}, 1},
		{"all are up", func(d *Driver, _ *largeStage) { d.Node.Peers.recordHeartbeat(3, 1) }, 900},
		{"a member is behind", func(d *Driver, _ *largeStage) {
			d.Node.Peers.recordHeartbeat(3, 1)
			d.Applier.stateCommits.minMatch = 300
		}, 300},
		{"byte limit", func(_ *Driver, s *largeStage) { s.bytes /= 2 }, 501},
		{"entry limit", func(_ *Driver, s *largeStage) { s.entries = 200 }, 801},
		{"small state", func(_ *Driver, s *largeStage) { s.bytes = 0 }, 900},
		{"full WAL", func(d *Driver, _ *largeStage) { d.Node.Disk.full.Store(true) }, 900},
		{"full memory", func(d *Driver, _ *largeStage) { d.Node.Memory.Heap = &fakeHeap{pressure: 1} }, 900},
	} {
		d, s := newLarge(t)
		test.change(d, s)
		d.Applier.trimTo(900)
		if got := d.RaftLog().Mark().Index; got != test.want {
			t.Errorf("%s: the log is compacted up to %d, want %d", test.name, got, test.want)
		}
	}
}

func TestShortageReleasesTheCatchUpLog(t *testing.T) {
	d, _ := newLarge(t)
	d.Applier.trimTo(900)
	d.Node.Disk.SetShortage(Tight)
	d.Applier.Do(Task{reclaim: new(uint64(1001))})
	if got := d.RaftLog().Mark().Index; got != 900 {
		t.Errorf("the log is compacted up to %d, want 900", got)
	}
}
