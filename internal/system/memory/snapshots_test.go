package memory

import (
	"cmp"
	"log/slog"
	"math"
	"runtime/debug"
	"testing"
)

func TestReserveCopy(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	setHardLimit(t, unlimited)
	for name, test := range map[string]struct {
		limit, ofRuntime int64
		live, footprint  int64
		inUse, bytes     int64
		gcPercent        int64 // 100 by default
		want             bool
	}{
		"three times the data":                   {limit: 100, live: 33, footprint: 52, bytes: 25, want: true},
		"too much live memory":                   {limit: 100, live: 45, footprint: 45, bytes: 20},
		"too much garbage or gaps":               {limit: 100, live: 33, footprint: 70, bytes: 20},
		"two shards":                             {limit: 100, live: 28, footprint: 40, inUse: 15, bytes: 15, want: true},
		"another shard's copy":                   {limit: 100, live: 35, footprint: 35, inUse: 15, bytes: 15},
		"the limit of the process":               {ofRuntime: 100, live: 45, footprint: 45, bytes: 20},
		"no limit":                               {live: 4, footprint: 6, bytes: 3, gcPercent: 30, want: true},
		"over twice the data":                    {live: 4, footprint: 8, bytes: 3, gcPercent: 30},
		"no limit and another copy":              {live: 4, footprint: 6, inUse: 3, bytes: 3, gcPercent: 30},
		"the copy doubles in the next heap goal": {live: 4, footprint: 6, bytes: 3},
		"a small copy and a high GOGC":           {live: 4, footprint: 12, bytes: 1, gcPercent: 150, want: true},
		"a small copy and the default GOGC":      {live: 4, footprint: 6, bytes: 1, want: true},
	} {
		debug.SetMemoryLimit(cmp.Or(test.ofRuntime*percent, math.MaxInt64))
		m := NewMonitor(test.limit*percent, slog.New(slog.DiscardHandler))
		m.read = func() heap {
			return heap{live: test.live * percent, footprint: test.footprint * percent, gcPercent: cmp.Or(test.gcPercent, 100),
				softLimit: 90 * percent}
		}
		m.snapshots.copies.Store(test.inUse * percent)

		release := m.ReserveCopy(test.bytes * percent)
		if got := release != nil; got != test.want {
			t.Errorf("%s: reserved is %t", name, got)
		}
		if release != nil {
			release()
			release()
		}
		if m.snapshots.copies.Load() != test.inUse*percent || len(m.due) > 0 {
			t.Errorf("%s: memory is still reserved, or a collection was requested", name)
		}
	}
}

func TestCopyIsDroppedBeforeWritesAreRejected(t *testing.T) {
	for _, size := range []int64{1, 10, 30} {
		m, f := newMonitor()
		f.live = copyPercent - size
		defer m.ReserveCopy(size * percent)()
		f.live += size
		if m.measure(); m.MustDropCopies() || m.Usage()[State] != (copyPercent-size)*percent {
			t.Fatalf("a copy of %d %% is dropped although the heap has not grown, or counts as state", size)
		}

		// The copy keeps all that commands replace alive.
		for !m.MustDropCopies() && !m.Full() {
			f.live++
			if m.sampleLocked(); len(m.due) > 0 {
				m.measure()
			}
		}
		if m.Full() || f.live > RejectPercent {
			t.Errorf("a copy of %d %% was kept until the heap was at %d %%", size, f.live)
		}
	}
}

func TestCopyIsDroppedIfTheCollectorFallsBehind(t *testing.T) {
	m, f := newMonitor()
	f.live = 40
	defer m.ReserveCopy(10 * percent)()
	if f.garbage = 52; !m.MustDropCopies() {
		t.Error("the copy is kept")
	}
}

func TestUncollectedCopyDoesNotPreventTheNext(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	m, f := newMonitor()
	f.live = 35
	m.ReserveCopy(20 * percent)()

	f.live = 55
	if m.ReserveCopy(20*percent) == nil {
		t.Error("the second copy was refused")
	}
}

func TestGarbageOfAMeasurementDoesNotPreventACopy(t *testing.T) {
	m, f := newMonitor()
	f.live, f.meanwhile = 56, 8
	m.measure()
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(m.limit))
	if m.ReserveCopy(2*percent) == nil {
		t.Error("a copy of 2 % was refused for a state of 56 %")
	}
}

// A copy is optional, so it must not raise the footprint to where apply waits.
func TestCopyStaysWithinTheRuntimesLimit(t *testing.T) {
	m, f := newMonitor()
	f.softLimit, f.live, f.gaps = 78, 30, 35

	if m.ReserveCopy(14*percent) != nil {
		t.Error("a copy was admitted above GOMEMLIMIT")
	}
	if m.ReserveCopy(12*percent) == nil {
		t.Error("a copy was rejected below GOMEMLIMIT")
	}
}
