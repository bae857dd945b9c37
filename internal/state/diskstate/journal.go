package diskstate

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/system/codec"
)

// bbolt copies every leaf that a transaction changes, in memory and on disk, so a few scattered deletes can need as much space as the
// entire state. Such a commit stores only a journal of its changes with the root. Small transactions then apply the journal, and each
// reuses the pages that the previous one has freed.
//
// Invariant: the committed state is the buckets, overlaid with the journal. Applying any part of the journal does not change it.

// chunkBytes lets four chunks fill one page, so that a journal fits into scattered free pages.
const chunkBytes = 992

var journalKey = []byte("journal")

// encodeJournal returns nil if there are no edits.
func encodeJournal(edits []edit) []byte {
	if len(edits) == 0 {
		return nil
	}
	b := make([]byte, crc32.Size, crc32.Size+addedBytes(edits)+len(edits)*binary.MaxVarintLen64)
	for _, e := range edits {
		b = codec.AppendString(binary.AppendUvarint(b, e.table.id), e.key)
		b = append(binary.AppendUvarint(b, uint64(len(e.encoded))), e.encoded...)
	}
	return setChecksum(journalKey, b)
}

// putJournal replaces the stored journal.
func putJournal(tx *bbolt.Tx, journal []byte) error {
	if err := deleteBucket(tx, journalKey); err != nil || journal == nil {
		return err
	}
	bucket, err := tx.CreateBucket(journalKey)
	if err != nil {
		return err
	}
	bucket.FillPercent = 1
	for at := 0; at < len(journal) && err == nil; at += chunkBytes {
		err = bucket.Put(binary.BigEndian.AppendUint64(nil, uint64(at)), journal[at:min(at+chunkBytes, len(journal))])
	}
	return err
}

// readJournal returns a copy of the stored journal. It panics if that is missing or corrupt.
func readJournal(v *view) (journal []byte) {
	for _, chunk := range v.Cursor(journalKey).All {
		journal = append(journal, chunk...)
	}
	verified(journalKey, journal)
	return journal
}

// openTable returns a committed table, whose changes are those in the journal.
func (r *root) openTable(s *store, ref tableRef) *table {
	t := &table{store: s, id: ref.id, deleted: ref.deleted, needsPurge: ref.deleted != 0}
	var d codec.Reader
	if r.journal != nil {
		d = codec.NewReader(r.journal[crc32.Size:])
	}
	for len(d.Rest()) > 0 {
		id, key, encoded := d.Uvarint(), d.String(), d.Bytes()
		if id != t.id {
			continue
		}
		c := &change{committedBytes: len(t.committed(key)), isJournaled: true}
		if len(encoded) > 0 {
			c.encoded = encoded
		}
		t.remember(key, c)
	}
	t.length = ref.length // last, because table.cursor compares it with the changes
	return t
}

// applyJournal moves the journaled changes into their buckets. Deletes go first, because they free pages.
func (s *store) applyJournal() error {
	for _, isDelete := range []bool{true, false} {
		edits := slices.DeleteFunc(s.edits(), func(e edit) bool { return !e.isJournaled || (e.encoded == nil) != isDelete })
		if err := s.writeInSteps(edits); err != nil {
			return err
		}
	}
	return nil
}

// finishJournal applies and removes the journal that a crash has left, before the state is loaded. It invalidates r.
func (s *store) finishJournal(r *root) error {
	unassigned := s.tables
	defer func() { s.tables, s.changedBytes = unassigned, 0 }()
	s.tables = nil
	for _, ref := range r.tables {
		s.tables = append(s.tables, r.openTable(s, ref))
	}
	if err := s.applyJournal(); err != nil {
		return err
	}
	return s.update(anyGrowth, func(tx *writeTx) error {
		current, _, err := readCommit(tx.Tx)
		if err != nil {
			return err
		}
		current.journal = nil
		return current.put(tx.Tx)
	})
}

// writeInSteps writes edits in transactions whose size adapts to the free space. It removes those that are changes of their table.
func (s *store) writeInSteps(edits []edit) error {
	for limit := len(edits); len(edits) > 0; {
		count := 0
		for size := 0; count < min(limit, len(edits)) && size < stepBytes; count++ {
			size += edits[count].copiedBytes() + len(edits[count].encoded) + changeOverhead
		}
		step, added := edits[:count], anyGrowth
		if count > 1 {
			added = addedBytes(step)
		}
		err := s.update(added, func(tx *writeTx) error { return s.writeEdits(tx, step) })
		if errors.Is(err, ErrNoSpace) && count > 1 {
			limit = count / 2
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range step {
			if e.table.byKey[e.key] == e.change {
				e.table.forget(e.key, e.change)
			}
		}
		edits, limit = edits[count:], 2*count
	}
	return nil
}
