package memory

import (
	"context"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const percent = 100 << 20 // of the limit in these tests

// fakeHeap is a heap whose sizes are in percent of the limit. A forced collection frees its garbage.
type fakeHeap struct {
	live, garbage, gaps int64
	softLimit           int64
	// meanwhile is the garbage that is allocated during each collection.
	meanwhile, allocated int64
	collections          uint32
}

func forcedCollections() uint32 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.NumForcedGC
}

func (f *fakeHeap) read() heap {
	if now := forcedCollections(); now != f.collections {
		f.garbage, f.allocated, f.collections = f.meanwhile, f.allocated+f.meanwhile, now
	}
	total := f.live + f.garbage
	return heap{live: (f.live + f.meanwhile) * percent, total: total * percent, footprint: (total + f.gaps) * percent,
		allocated: f.allocated * percent, gcPercent: 100, cycles: int64(f.collections),
		softLimit: f.softLimit * percent}
}

func newMonitor() (*Monitor, *fakeHeap) {
	m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
	f := &fakeHeap{softLimit: 90, collections: forcedCollections()}
	m.read = f.read
	return m, f
}

func TestShortage(t *testing.T) {
	type step struct {
		name                 string
		live, gaps, buffers  int64
		hasSnapshot, release bool
		want                 Pressure
	}
	for name, steps := range map[string][]step{
		"state": {
			{name: "nearly full", live: 69},
			{name: "growth", live: 71, want: WritesRejected},
			{name: "too little is freed", live: 67, want: WritesRejected},
			{name: "enough is freed", live: 64},
			{name: "growth again", live: 72, want: WritesRejected},
			{name: "Release raises the threshold", release: true, live: 79},
			{name: "the raised threshold is exceeded", live: 81, want: WritesRejected},
			{name: "a second Release has no effect", release: true, live: 81, want: WritesRejected},
			{name: "memory is freed after Release", live: 60},
			{name: "Release does nothing unless the node is full", release: true, live: 68},
			{name: "the normal threshold applies again", live: 71, want: WritesRejected},
		},
		"snapshots": {
			{name: "buffers are no state", live: 87, buffers: 20, hasSnapshot: true},
			{name: "the state cannot grow meanwhile", live: 82, buffers: 10, hasSnapshot: true, want: WritesRejected},
			{name: "the snapshot held replaced values", live: 67},
			{name: "a confirmed shortage", live: 71, want: WritesRejected},
			{name: "the collection has freed the buffers", live: 71, buffers: 10, hasSnapshot: true, want: WritesRejected},
			{name: "data is deleted during a snapshot", live: 64, hasSnapshot: true},
		},
		"gaps": {
			{name: "two thirds are deleted", live: 25, gaps: 50},
			{name: "garbage has left gaps until apply waited", live: 50, gaps: 39},
			{name: "larger values", live: 41, gaps: 50, want: WritesRejected},
			{name: "Release frees nothing", release: true, live: 41, gaps: 50, want: WritesRejected},
			{name: "too little is freed", live: 30, gaps: 59, want: WritesRejected},
			{name: "whole pages are freed", live: 30, gaps: 50},
		},
		"escalation": {
			{name: "a burst of writes skips no level", live: 82, want: WritesRejected},
			{name: "little growth", live: 86, want: WritesRejected},
			{name: "a burst of timers skips no level", live: 93, want: TimersSuspended},
			{name: "no growth", live: 93, want: TimersSuspended},
			{name: "effect results grow the state", live: 99, want: EffectsPaused},
			{name: "data is deleted", live: 90, want: TimersSuspended},
			{name: "the operator resumes timers", release: true, live: 90, want: WritesRejected},
			{name: "timers grow the state", live: 96, want: TimersSuspended},
			{name: "too little is freed", live: 94, want: TimersSuspended},
			{name: "the outboxes drain", live: 70, want: WritesRejected},
			{name: "the outboxes are empty", live: 60},
			{name: "full again", live: 71, want: WritesRejected},
			{name: "the earlier levels are forgotten", live: 77, want: TimersSuspended},
		},
	} {
		m, f := newMonitor()
		for _, s := range steps {
			f.live, f.gaps = s.live, s.gaps
			SnapshotBuffers.Add(s.buffers * percent)
			done := m.OpenSnapshot()
			if !s.hasSnapshot {
				done()
			}
			if s.release {
				m.Release()
			} else {
				m.measure()
			}
			done()
			SnapshotBuffers.Add(-s.buffers * percent)

			if got := m.Pressure(); got != s.want {
				t.Errorf("%s: %s: got %v, want %v", name, s.name, got, s.want)
			}
			wantsRestart := name == "gaps" && m.Full()
			if cause := m.MeasureCause(); strings.Contains(cause, "rolling restart") != wantsRestart {
				t.Errorf("%s: %s: unexpected cause %q", name, s.name, cause)
			}
		}
	}
}

func TestGarbageOfACollectionIsNoState(t *testing.T) {
	m, f := newMonitor()
	f.live, f.meanwhile = 58, 25
	if m.measure(); m.Full() {
		t.Error("Full() = true with a state of 58 %")
	}
}

// A forced collection first waits for one that is in progress, and frees what was allocated until then.
func TestMeasurementStartsAfterTheCollectionInProgress(t *testing.T) {
	for name, test := range map[string]struct {
		state, copied int64
		isFull        bool
	}{
		"garbage does not hide state":     {state: 72, isFull: true},
		"a new copy does not count as it": {state: 58, copied: 14},
	} {
		m, f := newMonitor()
		f.live, f.meanwhile = test.state, 8
		reads := 0
		m.read = func() heap {
			h := f.read()
			if reads++; reads == 2 { // the earlier collection has ended, and the forced one has not
				f.live, f.allocated = f.live+test.copied, f.allocated+10+test.copied
				m.snapshots.copies.Add(test.copied * percent)
				h.allocated, h.cycles = (10+test.copied)*percent, -1
			}
			return h
		}

		if m.measure(); m.Full() != test.isFull {
			t.Errorf("%s: Full() = %t", name, m.Full())
		}
	}
}

// Requests and other groups keep allocating while apply waits. Waiting again would not stop them.
func TestAllocationsOfOthersDoNotBlockEveryEntry(t *testing.T) {
	m, f := newMonitor()
	f.live, f.gaps, f.meanwhile = 66, 17, 6
	m.measure()

	before := forcedCollections()
	for range 3 {
		m.Pace()
	}
	if got := forcedCollections() - before; got != 1 {
		t.Errorf("three entries waited for %d collections, want 1", got)
	}
	if !m.Reserve(1, 0) {
		t.Error("Reserve = false right after a collection")
	}
}

func TestSample(t *testing.T) {
	for name, test := range map[string]struct {
		live, garbage, gaps  int64
		isDue, waits, isFull bool
	}{
		"low usage":                       {live: 30, garbage: 30},
		"garbage":                         {live: 30, garbage: 45, isDue: true},
		"little garbage":                  {live: 69, garbage: 3},
		"garbage and gaps":                {live: 30, garbage: 10, gaps: 45, isDue: true},
		"the collector is behind":         {live: 30, garbage: 55, gaps: 5, isDue: true, waits: true},
		"gaps nearly reach the limit":     {live: 30, garbage: 3, gaps: 58, waits: true},
		"little was allocated since":      {live: 30, garbage: 1, gaps: 58},
		"a burst":                         {live: 30, garbage: 65, isDue: true, waits: true, isFull: true},
		"no collection reaches the limit": {live: 92, garbage: 20, isDue: true, isFull: true},
	} {
		m, f := newMonitor()
		f.live, f.gaps = test.live, test.gaps
		m.measure()
		f.garbage = test.garbage
		m.sampleLocked()
		if isDue := len(m.due) > 0; isDue != test.isDue || m.Full() != test.isFull {
			t.Errorf("%s: a measurement is due: %t, Full() = %t", name, isDue, m.Full())
		}

		before := forcedCollections()
		m.Pace()
		m.Pace()
		if got := forcedCollections() - before; got > 1 || (got == 1) != test.waits {
			t.Errorf("%s: two entries waited for %d collections", name, got)
		}
	}
}

// A lower GOMEMLIMIT leaves space for the binary under a small limit, but the runtime does not enforce it.
func TestApplyWaitsAboveTheRuntimesLimit(t *testing.T) {
	for _, test := range []struct {
		softLimit, footprint int64
		waits                bool
	}{
		{78, 77, false},
		{78, 79, true},
		{100, 87, false},
		{100, 89, true},
		{20, 69, false},
		{20, 71, true},
	} {
		m, f := newMonitor()
		f.softLimit, f.live = test.softLimit, 50
		m.measure()

		f.garbage = test.footprint - f.live
		m.sampled = time.Time{}
		m.Pace()
		if hasWaited := f.garbage == 0; hasWaited != test.waits {
			t.Errorf("%+v: Pace waited for a collection: %t", test, hasWaited)
		}
	}
}

func TestReservations(t *testing.T) {
	m, f := newMonitor()
	f.live = 30
	m.measure()
	for _, step := range []struct {
		name                           string
		garbage, gaps, finished, bytes int64
		want                           bool
	}{
		{"a reservation within the limit", 0, 0, 0, 30, true},
		{"the reservation that crosses the limit", 0, 0, 0, 100, true},
		{"a reservation beyond the limit", 0, 0, 0, 1, false},
		{"a large reservation while a GC is needed", 45, 0, 130, 10, false},
		{"a small reservation while a GC is needed", 45, 0, 0, 1, true},
		{"gaps alone delay nothing", 0, 55, 1, 10, true},
		{"gaps and a reservation", 0, 55, 0, 1, false},
	} {
		f.garbage, f.gaps = step.garbage, step.gaps
		m.Unreserve(step.finished * percent)
		if got := m.Reserve(step.bytes*percent, m.reserved.Load()); got != step.want {
			t.Errorf("%s: unexpected Reserve = %v", step.name, got)
		}
	}
}

// Only a measurement can reject writes, so another collection is no reason to admit more commands.
func TestReservationsWaitUntilEarlierOnesAreMeasured(t *testing.T) {
	t.Run("a collection of the runtime", func(t *testing.T) {
		m, f := newMonitor()
		f.live, f.gaps = 66, 5
		m.measure()

		m.Reserve(8*percent, 0)
		f.live += 8
		m.Unreserve(8 * percent)
		if m.Reserve(4*percent, 0) || len(m.due) == 0 {
			t.Error("the command does not wait for a measurement")
		}
	})

	t.Run("a command that ran during the measurement", func(t *testing.T) {
		m, f := newMonitor()
		f.live, f.gaps, f.meanwhile = 66, 5, 8
		m.Reserve(8*percent, 0)
		finish := sync.OnceFunc(func() { m.Unreserve(8 * percent) })
		m.read = func() heap {
			finish()
			return f.read()
		}

		m.measure()
		if m.Reserve(4*percent, 0) || len(m.due) == 0 {
			t.Error("the command does not wait for a measurement")
		}

		m.measure()
		if !m.Reserve(4*percent, 0) {
			t.Error("the command still waits, although only others have allocated meanwhile")
		}
	})
}

// A node far below its limit takes no measurement, and a command may reserve the whole limit.
func TestEndedReservationsDoNotOverflow(t *testing.T) {
	m, f := newMonitor()
	f.live = 30
	for range 3 {
		m.Reserve(math.MaxInt64/2, 0)
		m.Unreserve(math.MaxInt64 / 2)
	}

	if !m.Reserve(100*percent, 0) || m.Reserve(100*percent, 100*percent) {
		t.Error("want exactly one reservation of the whole limit")
	}
}

func TestSmallReservationsDoNotStarveALargeOne(t *testing.T) {
	m, f := newMonitor()
	f.live, f.meanwhile = 66, 8
	isMeasuring := false
	m.read = func() heap {
		if isMeasuring {
			isMeasuring = false
			for i := 0; i < 8 && m.Reserve(percent, 0); i++ { // the commands of another group
				m.Unreserve(percent)
			}
		}
		return f.read()
	}

	for range 3 {
		isMeasuring = true
		m.measure()
		if m.Reserve(20*percent, 0) {
			return
		}
	}
	t.Error("the large command still waits after three measurements")
}

func TestStalledGroupBlocksNoOtherGroup(t *testing.T) {
	const limit = 10 << 30
	m := NewMonitor(limit, slog.New(slog.DiscardHandler))
	if !m.Reserve(limit, 0) || !m.Reserve(1, 0) {
		t.Error("Reserve = false for a group's first command, want true")
	}
	if m.Reserve(1, 1) {
		t.Error("Reserve = true for a group's second command, want false")
	}
}

func TestUsageAttributesTheRestToTheState(t *testing.T) {
	m := NewMonitor(0, nil)
	m.read = func() heap { return heap{live: 100 << 20} }
	for keys, want := range map[int64]string{30: "is state (about 70 MiB): delete data", 60: "is idempotency_keys (about 60 MiB): run"} {
		m.Track(IdempotencyKeys, func() int64 { return keys << 20 })
		if got := m.MeasureCause(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCauseEndsWithItsShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, f := newMonitor()
		ctx, stop := context.WithCancel(t.Context())
		go m.report(ctx)
		for _, f.live = range []int64{75, 30} {
			m.measure()
			synctest.Wait()
		}
		stop()
		synctest.Wait()

		f.gaps = 62
		if m.measure(); !m.Full() || m.Cause() != "" {
			t.Errorf("full is %t, and the cause is %q; want a shortage without a cause yet", m.Full(), m.Cause())
		}
	})
}

// After a Release, the operator deletes data until the live heap is small enough. Deletes allocate too little to cause a
// collection, so without a forced one, the operator would delete more than necessary.
func TestReleasedMonitorCollectsOnlyAfterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, f := newMonitor()
		expectCollections := func(want uint32, after string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			before := forcedCollections()
			m.Run(ctx)
			if got := forcedCollections() - before; got != want {
				t.Errorf("the monitor forced %d collections after %s, want %d", got, after, want)
			}
		}

		f.live = 72
		m.measure()
		m.Release()
		expectCollections(0, "the snapshot")
		m.Pace()
		expectCollections(1, "a write")

		f.live = 60
		m.Pace()
		expectCollections(1, "a delete")
		m.Pace()
		expectCollections(0, "the release has ended")
	})
}

func TestFootprintIncludesGaps(t *testing.T) {
	const count, size = 16 << 10, 1024
	objects := make([]*[size]byte, count)
	for i := range objects {
		objects[i] = new([size]byte)
	}
	for i := range objects {
		if i%4 != 0 {
			objects[i] = nil
		}
	}

	runtime.GC()
	if h := readHeap(); h.footprint-h.total < count*size/2 {
		t.Errorf("the heap is %+v after three quarters of %d bytes were freed", h, count*size)
	}
	runtime.KeepAlive(objects)
}
