package diskstate

import (
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// integrity is what a store expects of its file.
//
// A write transaction updates copies of digests and scrub, which replace these only after it has committed. So whenever mu is
// free, they describe the last successful transaction. lastTx and isStored are also set after the commit: a reader that loads
// them before it begins its transaction never expects more than that transaction can see.
type integrity struct {
	// lastTx is the ID of the last write. If its meta page is corrupt or lost, bbolt silently uses the previous one.
	lastTx atomic.Int64
	// isStored is set once the file contains the digests.
	isStored atomic.Bool
	// isScrubbing is set between the steps of a pass, and readErrors counts the failed attempts at the next step.
	isScrubbing atomic.Bool
	readErrors  atomic.Int32

	// mu serializes write transactions and the steps of the scrub, and guards the following fields.
	mu sync.Mutex
	// digests is nil for a file that was written without them, until the first scrub ends.
	digests digests
	scrub   scrub
	// compaction is nil unless one is in progress.
	compaction *Compaction
}

// readIntegrity must be called before the file is opened for writing, because bbolt then loads the freelist without any check.
func (s *store) readIntegrity() error {
	in := &s.integrity
	if found, err := hasFile(s.dir); !found {
		in.digests = digests{}
		return err
	}
	return boltfile.View(filepath.Join(s.dir, boltfile.MapsFile), func(tx *bbolt.Tx) error {
		v := newView(tx)
		v.VerifyFreelist()
		in.lastTx.Store(baseID(tx))
		if in.digests = v.digests; v.digests != nil {
			in.isStored.Store(true)
		} else if len(v.Names) == 0 {
			in.digests = digests{}
		}
		return nil
	})
}

// begin starts a transaction, and verifies that it observes the last write.
func (s *store) begin(isWritable bool) (v *view, err error) {
	lastTx, isStored := s.integrity.lastTx.Load(), s.integrity.isStored.Load()
	tx, err := boltfile.Begin(s.db, s.file, isWritable)
	if err != nil {
		return nil, err
	}
	err = boltfile.Guard(func() error {
		if v = newView(tx); isStored && v.digests == nil {
			panic("the digests are missing")
		}
		verifyCurrent(tx, lastTx)
		return nil
	})
	if err != nil {
		_ = tx.Rollback() // has written nothing
		return nil, err
	}
	s.fileBytes.Store(tx.Size())
	return v, nil
}

// inspect calls read with the last commit.
func (s *store) inspect(read func(*view) error) error {
	return s.guard(func() error {
		v, err := s.begin(false)
		if err != nil {
			return err
		}
		defer v.end()
		return read(v)
	})
}

// verifyCurrent panics unless tx observes lastTx, which must have been loaded before tx began.
func verifyCurrent(tx *bbolt.Tx, lastTx int64) {
	if baseID(tx) < lastTx {
		panic("the last transaction is missing")
	}
}

// end discards the transaction unless it was committed.
func (v *view) end() { _ = v.tx.Rollback() }

// bucketCursor returns a cursor in the store's read transaction, or nil if the table has no bucket.
func (s *store) bucketCursor(id uint64) *boltfile.Cursor {
	if s.view == nil || !s.view.IsValidIn(s.tx) {
		s.view = newView(s.tx)
	}
	return s.view.Cursor(bucketName(id))
}

// writeTx is a write transaction. It may write each key of a table once, and must call account before it does.
type writeTx struct {
	*bbolt.Tx
	before *view
	// digests and scrub replace those of the store if the transaction succeeds.
	digests digests
	scrub   scrub
	// repeated holds the writes to entries that compaction has already copied.
	compaction *Compaction
	repeated   []rawWrite
}

// transact is like bbolt.DB.Update, and maintains the digests. All writes to the file must use it.
func (s *store) transact(write func(*writeTx) error) error {
	in := &s.integrity
	in.mu.Lock()
	defer in.mu.Unlock()
	v, err := s.begin(true)
	if err != nil {
		return err
	}
	defer v.end()
	s.db.AllocSize = int(min(int64(s.db.AllocSize), v.tx.Size()/8)) // a small file stays in proportion to its data
	tx := &writeTx{Tx: v.tx, before: v, digests: maps.Clone(in.digests), scrub: in.scrub, compaction: in.compaction}
	tx.scrub.found = maps.Clone(in.scrub.found)
	id, isStored := tx.ID(), v.digests != nil
	if !isStored && tx.digests != nil {
		if _, err := tx.CreateBucket(digestsKey); err != nil { // makes root.put raise the file's format
			return err
		}
		isStored = true
	}
	if err = write(tx); err == nil && isStored {
		err = tx.digests.put(tx.Tx)
	}
	if err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	in.digests, in.scrub = tx.digests, tx.scrub
	in.lastTx.Store(int64(id))
	in.isStored.Store(isStored)
	if c := in.compaction; c != nil {
		c.discard(boltfile.Guard(func() error { return c.write(tx.repeated, bbolt.DefaultFillPercent) }))
	}
	return nil
}

// account updates the digests for a write, or for a delete if stored is nil. raw is the bucket's cursor in tx.before. If the replaced
// entry is outdated, the digest keeps differing from the entries, so a later write does not hide a lost one.
func (tx *writeTx) account(bucket string, raw *boltfile.Cursor, key, stored []byte) {
	raw.PrepareWrite(key, stored == nil)
	change := digestOf(stored).minus(digestOf(lookup(raw, key)))
	tx.digests.add(bucket, change)
	if tx.scrub.hasPassed(bucket, key) {
		tx.scrub.found.add(bucket, change)
	}
	if tx.compaction != nil && tx.compaction.pass.hasPassed(bucket, key) {
		tx.repeated = append(tx.repeated, rawWrite{bucket, key, stored})
	}
}

// dropTable verifies a table before it deletes it, because commands may have copied outdated entries from it.
func (tx *writeTx) dropTable(id uint64) error {
	name, found := bucketName(id), digest{}
	for _, stored := range tx.before.Cursor(name).All {
		found = found.plus(digestOf(stored))
	}
	tx.digests.verify(name, found)
	delete(tx.digests, string(name))
	delete(tx.scrub.found, string(name))
	return deleteBucket(tx.Tx, name)
}
