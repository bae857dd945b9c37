package memory

import (
	"runtime"
	"runtime/debug"
	"sync"
	"time"
)

// replayPacing is the state of [Monitor.PaceReplay].
type replayPacing struct {
	sync.Mutex // held during a collection, so that all groups wait
	sampled    time.Time
	// live is the smallest live heap since the last wait. The latest one may be too high, because a concurrent collection counts
	// everything that is allocated meanwhile as live.
	live int64
}

// PaceReplay waits for a garbage collection if the heap exceeds the runtime's memory limit. A group calls it before each entry that
// it replays. No client limits the rate of those entries, so they can allocate faster than a concurrent collection frees.
func (m *Monitor) PaceReplay() {
	r := &m.replay
	r.Lock()
	defer r.Unlock()
	if m.limit == 0 || time.Since(r.sampled) < samplePeriod {
		return
	}

	u, ofRuntime := m.measure(), debug.SetMemoryLimit(-1)
	r.live = min(r.live, u.live)
	canFit := r.live < ofRuntime // otherwise waiting would only make the replay slower
	if canFit && u.total > max(ofRuntime, r.live+m.share(garbagePercent)) {
		runtime.GC()
		r.live = m.measure().live
	}
	r.sampled = time.Now()
}
