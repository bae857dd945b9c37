package memory

import (
	"cmp"
	"runtime"
	"runtime/metrics"
	"sync"
)

// A snapshot may copy a part of the state to shorten its pause. Such a copy is optional, so it must never cause a rejected write:
//
//   - It is admitted only if the heap stays below both thresholds at which writes are rejected.
//   - It keeps replaced strings alive, which cannot be told from growth of the state. So RejectPercent does not apply until the copy
//     has been collected.
//   - burstPercent still applies, and protects the process from being killed. Before the heap reaches it, the copy is dropped, and the
//     member takes a blocking snapshot instead.
const (
	// copyPercent limits the heap with its garbage and the copies.
	copyPercent = burstPercent - garbagePercent
	// dropPercent limits the live heap with the copies. It leaves space for the garbage of two collections: the one that measures
	// the heap, and the one that frees the copies.
	dropPercent = copyPercent - 2*garbagePercent
	// Without a limit, the heap with its garbage stays within the size that docs/capacity.md advises: twice the data, plus
	// overheadBytes. Copies that add less than overheadBytes are always admitted, because a high GOGC exceeds that size even without them.
	overheadBytes = 256 << 20
)

// ReserveCopy reserves memory for a snapshot's copy, or returns nil if there is not enough. It never waits, and starts no collection.
// The caller must call release once it has dropped the copy, and may repeat that call.
func (m *Monitor) ReserveCopy(bytes int64) (release func()) {
	limit := cmp.Or(m.limit, Limit(0)) // an embedded node enforces no limit, but its process may have one

	// The sample may already include the copies in use. Counting them again errs on the safe side.
	u, copies := m.measure(), m.copiesInUse.Add(bytes)
	live := max(0, u.live-m.copiesReleased.Load())
	heapGoal := func(liveBytes int64) int64 { return liveBytes / 100 * (100 + gcPercent()) }
	peak := u.total + copies
	if explicitLimit(m.limit) == 0 { // only GOGC limits the garbage, in proportion to a live heap that includes the copies
		peak = max(peak, heapGoal(live+copies))
	}

	fits := peak <= 2*live+overheadBytes || heapGoal(copies) <= overheadBytes
	if limit != 0 {
		fits = live+copies <= limit/100*RejectPercent && peak <= limit/100*copyPercent
	}
	if !fits {
		m.copiesInUse.Add(-bytes)
		return nil
	}

	return sync.OnceFunc(func() {
		m.copiesReleased.Add(bytes)
		m.copiesInUse.Add(-bytes)
		// The collection that frees this object frees the copy too. It is a pointer, because tiny objects without any share a block.
		runtime.AddCleanup(new(*byte), func(bytes int64) { m.copiesReleased.Add(-bytes) }, bytes)
	})
}

// MustDropCopies reports whether the heap has grown so much since ReserveCopy that a copy could soon cause a rejected write.
// It also checks the heap with its garbage, because the measured live heap is old if the collector falls behind.
func (m *Monitor) MustDropCopies() bool {
	u := m.measure()
	return m.limit != 0 && (u.live > m.share(dropPercent) || u.total > m.share(copyPercent))
}

// gcPercent returns the current value of GOGC, or -1 if it is off.
func gcPercent() int64 {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}
