package diskstate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/connectraft/connect/internal/typed/backing"
)

// A command may delete more keys than their tombstones fit in memory, but a crash must not leave a part of it in the committed state.
// Such a table is therefore staged: it is copied to a bucket that the root does not refer to yet, where deletes can be written at any
// time. The next commit switches to that bucket. Copying takes as long as a restore, so it is a last resort.

// A tombstone needs tombstoneOverhead and keyCopies times its key by the end of its commit, including the journal.
const (
	tombstoneOverhead = 256
	keyCopies         = 4
)

// downgradeIDGap separates the ID of a copy from those that release 0.5 assigns next. That release does not delete an unfinished copy.
const downgradeIDGap = 1 << 40

// processTombstoneBytes is the sum of store.tombstoneBytes. The memory limit applies to the process, whose groups may delete concurrently.
var processTombstoneBytes atomic.Int64

// tombstoneBudget returns the limit of processTombstoneBytes, which is half of the unused memory. Its minimum keeps ordinary deletes from
// copying a table when memory is nearly full.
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

// limitTombstones accounts for a delete, and writes the table's tombstones to the file if those of the process exceed their budget.
// They stay in memory if the disk has no space for that.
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
	if !t.isStaged && processTombstoneBytes.Load() < tombstoneBudget() {
		return
	}
	defer t.store.setTombstoneBytes(total - t.tombstoneBytes)
	t.tombstoneBytes = 0
	if err := t.store.guard(t.writeTombstones); errors.Is(err, ErrNoSpace) {
		t.store.logger.Warn("a large delete cannot use the disk, and may exceed the memory limit", "error", err)
	} else if err != nil {
		t.store.scope.Abort(err)
	}
}

func (t *table) writeTombstones() error {
	s := t.store
	s.mu.Lock() // another goroutine of the command may read another table
	defer s.mu.Unlock()
	isDurable, err := s.finishCommit()
	if err != nil {
		return err
	}
	s.hasFinishedEarly = s.hasFinishedEarly || isDurable
	var tombstones []edit
	t.changes.Scan(func(key string, c *change) bool {
		if c.encoded == nil {
			tombstones = append(tombstones, edit{c, t, key})
		}
		return true
	})
	t.gaps.Clear()
	if t.isStaged {
		return s.writeInSteps(tombstones)
	}
	if s.hasJournal { // it refers to the current bucket, and remains only while space is short
		return ErrNoSpace
	}
	// The copy needs at most the used pages, and takes free pages first.
	if growth := s.tx.Size() - 2*s.reusableBytes(); growth > 0 && s.host.FreeBytes() < growth+undoReserveBytes {
		return ErrNoSpace
	}
	if !s.integrity.isStored.Load() { // release 0.5 can open the file
		s.lastID += downgradeIDGap
	}
	staged := s.newTable()
	if err := t.copyUndeleted(staged); err != nil {
		s.dropped = append(s.dropped, staged.id)
		return err
	}
	s.dropped = append(s.dropped, t.id)
	t.id, t.raw, t.isStaged = staged.id, nil, true
	for _, e := range tombstones {
		t.forget(e.key, e.change)
	}
	return nil
}

// copyUndeleted copies the committed entries that have no tombstone to the bucket of target. The commit that drops the old bucket
// verifies its digest.
func (t *table) copyUndeleted(target *table) error {
	s := t.store
	for bound, more := backing.Start, true; more; {
		var step []edit
		c := seek(t.cursor(), bound, false)
		for size := 0; c.isValid() && size < stepBytes; c.next() {
			if changed := t.byKey[c.entry.Key]; changed == nil || changed.encoded != nil {
				step = append(step, edit{&change{encoded: bytes.Clone(c.entry.Encoded)}, target, c.entry.Key})
				size += len(c.entry.Key) + len(c.entry.Encoded) + changeOverhead
			}
		}
		bound, more = c.entry.Key, c.isValid()
		if err := s.update(addedBytes(step), func(tx *writeTx) error { return s.writeEdits(tx, step) }); err != nil {
			return err
		}
	}
	return nil
}

// dropStaged deletes the buckets that were staged before a crash, because the replay needs their space. On a full disk, the next
// commit deletes them.
func (s *store) dropStaged(r *root) error {
	for _, name := range newView(s.tx).Names {
		suffix, isTable := strings.CutPrefix(name, tablePrefix)
		if !isTable {
			continue
		}
		id := binary.BigEndian.Uint64([]byte(suffix))
		if slices.ContainsFunc(r.tables, func(t tableRef) bool { return t.id == id }) {
			continue
		}
		s.dropped, s.lastID = append(s.dropped, id), max(s.lastID, id)
		if err := ignoreNoSpace(s.update(0, func(tx *writeTx) error { return tx.dropTable(id) })); err != nil {
			return err
		}
	}
	return nil
}
