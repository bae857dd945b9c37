package memory

import (
	"cmp"
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
)

const hundredth = 100 << 20 // of the limit in these tests

func monitorWith(limit int64, u *usage) *Monitor {
	m := NewMonitor(limit*hundredth, slog.New(slog.DiscardHandler))
	m.measure = func() usage { return usage{u.live * hundredth, u.total * hundredth} }
	return m
}

func TestReserveCopy(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	for name, test := range map[string]struct {
		limit, ofRuntime int64
		heap             usage
		inUse, bytes     int64
		gcPercent        int // 100 by default
		want             bool
	}{
		"three times the data":                   {limit: 100, heap: usage{33, 48}, bytes: 20, want: true},
		"too much live memory":                   {limit: 100, heap: usage{55, 55}, bytes: 20},
		"too much garbage":                       {limit: 100, heap: usage{33, 70}, bytes: 20},
		"two shards":                             {limit: 100, heap: usage{33, 40}, inUse: 15, bytes: 15, want: true},
		"another shard's copy":                   {limit: 100, heap: usage{45, 45}, inUse: 15, bytes: 15},
		"the limit of the process":               {ofRuntime: 100, heap: usage{55, 55}, bytes: 20},
		"no limit":                               {heap: usage{4, 6}, bytes: 3, gcPercent: 30, want: true},
		"over twice the data":                    {heap: usage{4, 8}, bytes: 3, gcPercent: 30},
		"no limit and another copy":              {heap: usage{4, 6}, inUse: 3, bytes: 3, gcPercent: 30},
		"the copy doubles in the next heap goal": {heap: usage{4, 6}, bytes: 3},
		"a small copy and a high GOGC":           {heap: usage{4, 12}, bytes: 1, gcPercent: 150, want: true},
		"a small copy and the default GOGC":      {heap: usage{4, 6}, bytes: 1, want: true},
	} {
		debug.SetMemoryLimit(math.MaxInt64)
		debug.SetGCPercent(cmp.Or(test.gcPercent, 100))
		if test.ofRuntime != 0 {
			debug.SetMemoryLimit(test.ofRuntime * hundredth)
		} else if test.limit == 0 && Limit(0) != 0 {
			t.Logf("%s: skipped, because a cgroup limits this process", name)
			continue
		}

		m := monitorWith(test.limit, &test.heap)
		m.copiesInUse.Store(test.inUse * hundredth)
		release := m.ReserveCopy(test.bytes * hundredth)
		if got := release != nil; got != test.want {
			t.Errorf("%s: reserved is %t", name, got)
		}
		if release != nil {
			release()
			release()
		}
		if m.copiesInUse.Load() != test.inUse*hundredth || len(m.collect) > 0 {
			t.Errorf("%s: memory is still reserved, or a collection was requested", name)
		}
	}
}

func TestCopyCausesNoRejection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	heap := usage{45, 50}
	m := monitorWith(100, &heap)
	wantFull := func(when string, now usage, want bool) {
		t.Helper()
		heap = now
		if m.updateLocked(); m.Full() != want {
			t.Errorf("%s: Full() = %t", when, !want)
		}
	}

	release := m.ReserveCopy(2 * hundredth)
	wantFull("the heap is nearly exhausted", usage{65, 95}, true)
	wantFull("the copy keeps replaced strings alive", usage{78, 80}, false)
	release()
	wantFull("the copy has not been collected", usage{78, 80}, false)

	for m.copiesReleased.Load() != 0 {
		runtime.GC()
	}
	wantFull("the state has grown to the same size", usage{78, 80}, true)
}

func TestCopyIsDroppedBeforeWritesAreRejected(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, size := range []int64{2, 10, 30} {
		heap := usage{RejectPercent - size, RejectPercent - size}
		m := monitorWith(100, &heap)
		defer m.ReserveCopy(size * hundredth)()
		if heap = (usage{RejectPercent, RejectPercent + garbagePercent}); m.MustDropCopies() {
			t.Fatalf("a copy of %d %% is dropped although the heap has not grown", size)
		}

		if heap.total = burstPercent - 1; !m.MustDropCopies() {
			t.Errorf("a copy of %d %% is kept although the collector has fallen behind", size)
		}
		heap.total = heap.live

		// All allocations are live. The copy is freed by the collection after the one that reports them.
		for !m.MustDropCopies() && heap.live < 100 {
			heap.live += garbagePercent
		}
		heap.total = heap.live + garbagePercent + 1
		if m.updateLocked(); m.Full() || len(m.collect) == 0 {
			t.Errorf("with a copy of %d %% in the heap %+v, Full() = %t, and %d collections are requested",
				size, heap, m.Full(), len(m.collect))
		}
	}
}

func TestUncollectedCopyDoesNotPreventTheNext(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	heap := usage{35, 40}
	m := monitorWith(100, &heap)
	m.ReserveCopy(20 * hundredth)()

	heap = usage{55, 60}
	if m.ReserveCopy(20*hundredth) == nil {
		t.Error("the second copy was refused")
	}
}
