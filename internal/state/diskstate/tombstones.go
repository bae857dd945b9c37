package diskstate

import (
	"errors"
	"runtime/metrics"
	"sync/atomic"
)

// A command may delete more keys than their tombstones fit in memory. This file limits that memory; marks.go stores the rest.

// A tombstone needs tombstoneOverhead and keyCopies times its key by the end of its commit, including the journal.
const (
	tombstoneOverhead = 256
	keyCopies         = 4
)

// processTombstoneBytes is the sum of store.tombstoneBytes. The memory limit applies to the process, whose groups may delete concurrently.
var processTombstoneBytes atomic.Int64

// tombstoneBudget returns the limit of processTombstoneBytes, which is half of the unused memory. Its minimum keeps ordinary deletes from
// scanning a table when memory is nearly full.
func tombstoneBudget() int64 {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	heap, limit := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	return max((limit-heap)/2, limit/8)
}

// setTombstoneBytes updates the store's part of processTombstoneBytes.
func (s *store) setTombstoneBytes(size int64) {
	processTombstoneBytes.Add(size - s.tombstoneBytes)
	s.tombstoneBytes = size
}

// limitTombstones accounts for a delete, and replaces the table's tombstones with marks if those of the process exceed their budget.
// They stay in memory if the file cannot be written.
func (t *table) limitTombstones(key string) {
	before := t.tombstoneBytes
	t.tombstoneBytes += int64(tombstoneOverhead + keyCopies*len(key))
	if t.tombstoneBytes/stepBytes == before/stepBytes {
		return
	}
	var total int64
	for _, other := range t.store.tables {
		total += other.tombstoneBytes
	}
	t.store.setTombstoneBytes(total)
	if !t.isMarking() && processTombstoneBytes.Load() < tombstoneBudget() {
		return
	}
	defer t.store.setTombstoneBytes(total - t.tombstoneBytes)
	t.tombstoneBytes = 0
	if err := t.store.guard(t.markTombstones); errors.Is(err, ErrNoSpace) {
		t.store.logger.Warn("a large delete cannot use the disk, and may exceed the memory limit", "error", err)
	} else if err != nil {
		t.store.scope.Abort(err)
	}
}
