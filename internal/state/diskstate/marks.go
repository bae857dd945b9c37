package diskstate

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/tree"
)

// A crash must not leave a part of a command in the committed state, so a large delete cannot remove entries before its commit. It
// marks them instead, by changing their checksums. That needs no additional space, so it also works on a full disk.
//
// Invariant: an entry is deleted in the running state if table.deleted includes its mark, and in the committed state if the bucket
// "deleted" does. Any other mark has no meaning, and is removed before its value is used again.

// marks is a set of marks. An entry has at most one.
type marks uint8

const (
	deleteMark marks = 1 << iota
	// atomicMark is for the deletes of the running atomic write, whose rollback removes it from table.deleted.
	atomicMark
	lastMark = atomicMark
)

// gapsRetained is the number of gaps that may outlast the tombstones that they cover.
const gapsRetained = 1024

var deletedKey = []byte("deleted")

// salt returns the value that a mark adds to the checksum of an entry.
func (m marks) salt() uint32 { return uint32(uint64(m) * scrambler >> 32) }

// visible returns an entry, or a tombstone if it is marked as deleted.
func (t *table) visible(e storedEntry) backing.Entry {
	if e.mark&t.deleted != 0 {
		return backing.Entry{Key: e.Key}
	}
	return e.Entry
}

// markTombstones replaces the table's tombstones with marks.
func (t *table) markTombstones() error {
	s := t.store
	s.mu.Lock() // another goroutine of the command may read another table
	defer s.mu.Unlock()
	isDurable, err := s.finishCommit()
	if err != nil {
		return err
	}
	s.hasFinishedEarly = s.hasFinishedEarly || isDurable
	if err := t.prepareMarks(); err != nil {
		return err
	}
	if s.savepoint.isActive {
		s.savepoint.countMarked(t, 0) // a step that fails may leave marks too
		defer s.savepoint.compact()
	}
	if t.gaps.Len() > gapsRetained {
		t.gaps.Clear()
	}
	var tombstones []edit
	tree.Scan(&t.changes, nil, false, func(key string, c *change) bool {
		if c.encoded == nil {
			tombstones = append(tombstones, edit{c, t, key})
		}
		return true
	})
	for len(tombstones) > 0 {
		count, err := t.markStep(tombstones)
		if err != nil {
			return err
		}
		tombstones = tombstones[count:]
	}
	return nil
}

// isMarking reports whether the table can mark further entries without a scan.
func (t *table) isMarking() bool {
	return t.deleted != 0 && !t.needsPurge && t.markedAt == t.store.savepoint.id
}

// prepareMarks removes the marks that earlier commits, rollbacks and crashes have left, and frees atomicMark.
func (t *table) prepareMarks() error {
	if t.isMarking() {
		return nil
	}
	if err := t.purge(); err != nil {
		return err
	}
	if err := t.replaceMarked(); err != nil {
		return err
	}
	t.deleted, t.markedAt = deleteMark|atomicMark, t.store.savepoint.id
	return nil
}

// markStep replaces the first tombstones with marks, and returns their number.
func (t *table) markStep(tombstones []edit) (count int, err error) {
	var step []edit
	savepoint := &t.store.savepoint
	for size := 0; count < len(tombstones) && size < stepBytes; count++ {
		key, mark := tombstones[count].key, deleteMark
		if savepoint.includes(tombstones[count].change) {
			mark = atomicMark
		}
		if encoded := t.committed(key); encoded != nil {
			marked := &change{encoded: bytes.Clone(encoded), committedBytes: len(encoded), changesMark: true, mark: mark}
			step = append(step, edit{marked, t, key})
			size += len(encoded) + changeOverhead
		}
	}
	if err := t.store.writeInSteps(step); err != nil {
		return 0, err
	}
	for _, e := range tombstones[:count] {
		if savepoint.includes(e.change) && t.storedMark(e.key) == atomicMark {
			savepoint.countMarked(t, 1)
		}
		t.forget(e.key, e.change)
	}
	return count, nil
}

// storedMark returns the mark of an entry in the bucket, if it has one.
func (t *table) storedMark(sortKey string) marks {
	key, _ := splitKey(sortKey)
	if stored := lookup(t.cursor(), key); stored != nil {
		return verifyEntry(t.raw, key, stored)
	}
	return 0
}

// replaceMarked unmarks the entries that are not deleted. It removes the others during a purge, and otherwise gives them deleteMark.
func (t *table) replaceMarked() error {
	for bound, more := backing.Start, true; more; {
		var step []edit
		c := seek(t.cursor(), bound, false)
		for size := 0; c.isValid() && size < stepBytes; c.next() {
			replacement := &change{committedBytes: len(c.entry.Encoded)}
			isDeleted := c.entry.mark&t.deleted != 0
			if isDeleted {
				replacement.mark = deleteMark
			}
			if isRemoved := isDeleted && t.needsPurge; !isRemoved {
				if replacement.mark == c.entry.mark {
					continue
				}
				replacement.encoded, replacement.changesMark = bytes.Clone(c.entry.Encoded), true
			}
			step = append(step, edit{replacement, t, c.entry.Key})
			size += len(c.entry.Key) + len(replacement.encoded) + changeOverhead
		}
		bound, more = c.entry.Key, c.isValid()
		if err := t.store.writeInSteps(step); err != nil {
			return err
		}
	}
	return nil
}

// purge removes the entries whose deletion is committed. It changes neither state, so it can be interrupted at any point.
func (t *table) purge() error {
	if !t.needsPurge {
		return nil
	}
	if err := t.replaceMarked(); err != nil {
		return err
	}
	err := t.store.update(0, func(tx *writeTx) error {
		tx.before.Verify(deletedKey)
		return tx.Bucket(deletedKey).Delete(bucketName(t.id))
	})
	if err == nil {
		t.deleted, t.needsPurge = 0, false
	}
	return err
}

// purge purges all tables. The next commit continues if space is short.
func (s *store) purge() error {
	for _, t := range s.tables {
		if err := t.purge(); err != nil {
			return ignoreNoSpace(err)
		}
	}
	return nil
}

func (s *store) hasMarks() bool {
	return slices.ContainsFunc(s.tables, func(t *table) bool { return t.deleted != 0 })
}

// putDeleted replaces the bucket "deleted".
func putDeleted(tx *bbolt.Tx, tables []tableRef) error {
	if err := deleteBucket(tx, deletedKey); err != nil {
		return err
	}
	for _, t := range tables {
		if t.deleted == 0 {
			continue
		}
		bucket, err := tx.CreateBucketIfNotExists(deletedKey)
		if err != nil {
			return err
		}
		key := bucketName(t.id)
		if err := bucket.Put(key, setChecksum(key, append(make([]byte, crc32.Size), byte(t.deleted)))); err != nil {
			return err
		}
	}
	return nil
}

// readDeleted returns the marks of the deleted entries by table ID.
func readDeleted(v *view) map[uint64]marks {
	deleted := map[uint64]marks{}
	for key, stored := range v.Cursor(deletedKey).All {
		r := verified(key, stored)
		deleted[binary.BigEndian.Uint64(key[len(tablePrefix):])] = marks(r.U8())
	}
	return deleted
}
