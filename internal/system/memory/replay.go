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
	// allowed is the heap size below which no further collection is awaited. It lets a state that exceeds the limit make progress.
	allowed int64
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

	if ofRuntime := debug.SetMemoryLimit(-1); m.measure().total > max(ofRuntime, r.allowed) {
		runtime.GC()
		r.allowed = m.measure().total + max(m.share(garbagePercent), garbageMin)
	}
	r.sampled = time.Now()
}
