package memory

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// A snapshot may copy a part of the state to shorten its pause. That is optional, so it must not
	// cause a rejected write. A copy is admitted if the live heap with it stays within copyPercent. It keeps
	// replaced strings alive, which cannot be told from growth, so it is dropped at resumePercent.
	copyPercent = 60
	// Without a limit, the heap with its garbage stays within the size that docs/deploy.md advises: twice the data, plus
	// overheadBytes. Copies that add less than overheadBytes are always admitted, because a high GOGC exceeds that size even without them.
	overheadBytes = 256 << 20
	// A background snapshot's writer needs about 3 MiB, and leaves as much garbage as it writes. One runs per limitPerWriter.
	limitPerWriter = 256 << 20
)

// SnapshotBuffers is the bytes with which the encoders of this process sort Go maps and find shared
// references. They have no monitor, and add to it directly.
var SnapshotBuffers atomic.Int64

// snapshots is the memory of a node's snapshots.
type snapshots struct {
	open    atomic.Int64  // see OpenSnapshot
	writers chan struct{} // holds a token for each writer that ReserveSnapshot has admitted
	// copies is the bytes that ReserveCopy has granted. After their release they count in
	// uncollected, because the live heap includes them until the next collection.
	copies, uncollected atomic.Int64
}

func (s *snapshots) bytes() int64 { return s.copies.Load() + SnapshotBuffers.Load() }

// OpenSnapshot records that a snapshot is being written or loaded. No measurement confirms a shortage
// until the caller has called done, which it may repeat.
func (m *Monitor) OpenSnapshot() (done func()) {
	m.snapshots.open.Add(1)
	return sync.OnceFunc(func() { m.snapshots.open.Add(-1) })
}

// ReserveSnapshot waits until there is memory for another background writer. The caller must call release, and may repeat that call.
func (m *Monitor) ReserveSnapshot() (release func()) {
	if m.limit == 0 {
		return func() {}
	}
	m.snapshots.writers <- struct{}{}
	return sync.OnceFunc(func() { <-m.snapshots.writers })
}

// ReserveCopy reserves memory for a snapshot's copy, or returns nil if there is not enough. It never waits, and starts no collection.
// The caller must call release once it has dropped the copy, and may repeat that call.
func (m *Monitor) ReserveCopy(bytes int64) (release func()) {
	s := &m.snapshots
	if copies := s.copies.Add(bytes); !m.hasSpaceFor(copies) {
		s.copies.Add(-bytes)
		return nil
	}

	return sync.OnceFunc(func() {
		s.uncollected.Add(bytes)
		s.copies.Add(-bytes)
		// The collection that frees this object frees the copy too. It is a pointer, because tiny objects without any share a block.
		runtime.AddCleanup(new(*byte), func(bytes int64) { s.uncollected.Add(-bytes) }, bytes)
	})
}

// hasSpaceFor reports whether copies of this size fit. The heap may already include some of them,
// and counting those again errs on the safe side.
func (m *Monitor) hasSpaceFor(copies int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.read()
	if isMeasured := h.cycles > 0 && h.cycles == m.cycles; isMeasured {
		h.live = m.live // without the garbage that was allocated during that collection
	}

	live := max(0, h.live-m.snapshots.uncollected.Load())
	heapGoal := func(liveBytes int64) int64 { return liveBytes / 100 * (100 + h.gcPercent) }
	peak := h.footprint + copies
	if explicitLimit(m.limit) == 0 { // only GOGC limits the garbage, in proportion to a live heap that includes the copies
		peak = max(peak, heapGoal(live+copies))
	}

	limit := cmp.Or(m.limit, Limit(0)) // an embedded node enforces no limit, but its process may have one
	if limit == 0 {
		return peak <= 2*live+overheadBytes || heapGoal(copies) <= overheadBytes
	}
	return live+copies <= share(limit, copyPercent) && peak <= h.waitThreshold(limit)
}

// MustDropCopies reports whether the heap has grown so much since ReserveCopy that a copy could soon cause a rejected write.
func (m *Monitor) MustDropCopies() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	hasCopies := m.limit != 0 && m.snapshots.copies.Load() > 0
	return hasCopies && (m.live > m.share(resumePercent) || m.read().footprint > m.share(fullPercent))
}
