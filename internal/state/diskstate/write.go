package diskstate

import (
	"errors"
	"slices"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/statemachine"
)

const (
	// copiedBytesMax is the size of the existing pages that a commit may copy in one transaction. It exceeds what the usual
	// commit of scattered small writes needs.
	copiedBytesMax = 40 << 20
	// stepBytes limits the memory of each transaction that applies a journal.
	stepBytes = 8 << 20
)

// edit is a change together with its place.
type edit struct {
	*change
	table *table
	key   string
}

// edits returns all changes, ordered by table and key. bbolt splits nodes only when it commits, which makes random inserts quadratic.
func (s *store) edits() (edits []edit) {
	for _, t := range s.tables {
		edits = slices.Grow(edits, tree.Len(&t.changes))
		tree.Scan(&t.changes, nil, false, func(key string, c *change) bool {
			edits = append(edits, edit{c, t, key})
			return true
		})
	}
	return edits
}

func addedBytes(edits []edit) (size int) {
	for _, e := range edits {
		if e.encoded != nil && !e.changesMark {
			size += len(e.key) + len(e.encoded)
		}
	}
	return size
}

// commit atomically stores the changes of all tables, the root and the changed records. r is nil during a restore.
func (s *store) commit(r *root, changed []statemachine.Record) error {
	defer s.setTombstoneBytes(0)
	for {
		err := s.guard(func() error { return s.tryCommit(r, changed) })
		if err == nil {
			err = s.guard(s.purge)
		}
		isFull := errors.Is(err, ErrNoSpace)
		s.lacksSpace.Store(isFull || s.hasJournal || s.hasMarks())
		if !s.lacksSpace.Load() {
			s.growthBytes.Store(0)
		}
		if !isFull || s.hasRoot {
			return err
		}
		// The first commit cannot be postponed, because the log may not reach back to an earlier state.
		if err := s.host.AwaitSpace(err); err != nil {
			return err
		}
	}
}

func (s *store) tryCommit(r *root, changed []statemachine.Record) error {
	if s.hasJournal {
		if err := ignoreNoSpace(s.applyJournal()); err != nil {
			return err
		}
	}
	edits := s.edits()
	added := addedBytes(edits)
	if int64(added)-s.reusableBytes() > s.host.FreeBytes() {
		return ErrNoSpace // an attempt would only cost memory
	}
	if !s.hasRoot {
		return s.commitDirectly(r, changed, edits, anyGrowth)
	}
	if s.fitsInMemory(edits, copiedBytesMax) {
		if err := s.commitDirectly(r, changed, edits, added); !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	if err := s.commitRoot(r, changed, encodeJournal(edits), nil, anyGrowth); err != nil {
		return err
	}
	for _, e := range edits {
		e.isJournaled = true
	}
	err := s.applyJournal()
	if err == nil && s.hasJournal {
		err = s.commitDirectly(r, nil, nil, anyGrowth) // removes the journal
	}
	return ignoreNoSpace(err) // the commit is durable
}

func ignoreNoSpace(err error) error {
	if errors.Is(err, ErrNoSpace) {
		return nil
	}
	return err
}

// fitsInMemory reports whether one transaction can write all edits, and copy at most limit bytes of existing pages.
func (s *store) fitsInMemory(edits []edit, limit int) bool {
	if s.tx == nil || s.tx.Size() <= int64(limit) {
		return true
	}
	size := 0
	for _, e := range edits {
		if size += e.copiedBytes(); size > limit {
			return false
		}
	}
	return true
}

// commitDirectly commits without a journal. edits must hold all changes.
func (s *store) commitDirectly(r *root, changed []statemachine.Record, edits []edit, added int) error {
	if err := s.commitRoot(r, changed, nil, edits, added); err != nil {
		return err
	}
	for _, t := range s.tables {
		*t = table{store: s, id: t.id, length: t.length, deleted: t.deleted, needsPurge: t.needsPurge}
	}
	s.changedBytes = 0
	return nil
}

// commitRoot runs the transaction that makes a commit durable. The changes are either in journal or in edits.
func (s *store) commitRoot(r *root, changed []statemachine.Record, journal []byte, edits []edit, added int) error {
	c := s.contents(r, changed, edits)
	c.journal = journal
	err := s.update(added, func(tx *writeTx) error { return s.writeCommit(tx, &c) })
	if err == nil {
		s.dropped, s.unwritten = nil, nil
		s.recordsSum, s.hasRoot, s.hasJournal = c.recordsSum, r != nil, journal != nil
		for _, t := range s.tables {
			t.needsPurge = t.deleted != 0
		}
	}
	return err
}

// commitContents is what the transaction of a commit writes.
type commitContents struct {
	root    *root
	records []statemachine.Record
	edits   []edit
	journal []byte
	dropped []uint64
	// recordsSum is that of the previous commit, until writeCommit updates it.
	recordsSum uint32
}

func (s *store) contents(r *root, changed []statemachine.Record, edits []edit) commitContents {
	return commitContents{root: r, records: s.withUnwritten(changed), edits: edits, dropped: s.dropped, recordsSum: s.recordsSum}
}

func (s *store) writeCommit(tx *writeTx, c *commitContents) error {
	for _, id := range c.dropped {
		for _, f := range s.frozen {
			if err := f.beforeDrop(bucketName(id)); err != nil {
				return err
			}
		}
		if err := tx.dropTable(id); err != nil {
			return err
		}
	}
	if err := s.writeEdits(tx, c.edits); err != nil || c.root == nil {
		return err
	}
	tx.before.Verify(journalKey, deletedKey)
	records := tx.before.Cursor(boltfile.RecordsBucket)
	for _, record := range c.records {
		records.PrepareWrite(record.Key, record.Value == nil)
	}
	c.recordsSum -= storedSum(tx.Tx, c.records)
	if err := boltfile.PutRecords(tx.Tx, c.records); err != nil {
		return err
	}
	c.recordsSum += storedSum(tx.Tx, c.records)
	c.root.recordsSum, c.root.journal = c.recordsSum, c.journal
	return c.root.put(tx.Tx)
}

func deleteBucket(tx *bbolt.Tx, name []byte) error {
	if err := tx.DeleteBucket(name); !errors.Is(err, bbolterrors.ErrBucketNotFound) {
		return err
	}
	return nil
}

func (s *store) writeEdits(tx *writeTx, edits []edit) (err error) {
	for _, f := range s.frozen {
		if err := f.beforeEdits(tx.before, edits); err != nil {
			return err
		}
	}
	var name string
	var salt uint32
	var bucket *bbolt.Bucket
	var before *boltfile.Cursor
	for i, e := range edits {
		if i == 0 || e.table != edits[i-1].table {
			name = string(bucketName(e.table.id))
			if tx.Bucket(digestsKey) != nil {
				salt = saltOf([]byte(name))
			}
			before = tx.before.Cursor([]byte(name))
			if bucket, err = tx.CreateBucketIfNotExists([]byte(name)); err != nil {
				return err
			}
			if last, _ := bucket.Cursor().Last(); string(last) < e.key {
				bucket.FillPercent = appendFill
			}
		}
		if key, overflow := splitKey(e.key); e.encoded == nil {
			tx.account(name, before, key, nil)
			err = bucket.Delete(key)
		} else {
			stored := encodeEntry(salt, key, overflow, e.change)
			tx.account(name, before, key, stored)
			err = bucket.Put(key, stored)
			if before != nil && bucket.FillPercent == appendFill && overflow == "" {
				if next, _ := before.Seek(key); next == nil {
					before = nil // account has verified the end of the bucket, so the remaining keys need no lookup
				}
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// leafNeighbors is the most entries that share a leaf with an entry that is larger than a page.
const leafNeighbors = 3

// copiedBytes estimates the size of the existing pages that bbolt copies for an edit.
func (e edit) copiedBytes() (size int) {
	if e.committedBytes == 0 {
		return 0
	}
	if e.encoded != nil { // assume similar neighbors, because visiting them may need more disk reads than the write does
		return max(boltfile.PageBytes, 2*e.committedBytes)
	}
	raw := e.table.cursor()
	key, _ := splitKey(e.key)
	for _, step := range []func() ([]byte, []byte){raw.Prev, raw.Next} {
		raw.Seek(key)
		for range leafNeighbors {
			neighbor, stored := step()
			if neighbor == nil || e.table.byKey[string(neighbor)] != nil {
				break
			}
			size += max(len(neighbor)+len(stored), boltfile.PageBytes/(2*leafNeighbors))
		}
	}
	return size
}
