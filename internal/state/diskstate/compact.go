package diskstate

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/vfs"
)

const (
	// copyFile is the target of a compaction. It is renamed once it is complete and durable, and otherwise deleted by Open.
	copyFile = boltfile.MapsFile + ".tmp"
	// copyStepBytes limits the entries in one transaction of the copy.
	copyStepBytes = 1 << 20
)

var errCanceled = errors.New("the compaction was canceled")

// Compaction copies the tables to a new file in short steps, while commits continue. integrity.mu guards it.
//
// Invariant: the copy has the current entries before the position of pass, because commits repeat their writes to those.
type Compaction struct {
	store *store
	db    *bbolt.DB
	// pass.found holds the digests of the copy. They are compared with those of the store, so copying cannot hide corruption.
	pass scrub
	// err is the reason why the compaction has ended, or nil.
	err error
}

// rawWrite is a write to a bucket, or a delete if stored is nil.
type rawWrite struct {
	bucket      string
	key, stored []byte
}

// FileUsage describes the space in a file, in bytes.
type FileUsage struct {
	// Size counts all pages, and Live estimates the part that holds data.
	Size, Live int64
	// Rewritten counts the pages that recent commits have replaced.
	Rewritten int64
}

// Usage samples the file. It may be called from any goroutine.
func (m *Machine) Usage() (u FileUsage, err error) {
	s := m.store.Load()
	if s == nil {
		return u, errNotOpen
	}
	err = s.inspect(func(v *view) error {
		stats := s.db.Stats()
		u.Size, u.Rewritten = v.tx.Size(), int64(stats.PendingPageN)*boltfile.PageBytes
		u.Live = max(0, u.Size-u.Rewritten-int64(stats.FreePageN)*boltfile.PageBytes-v.SlackBytes())
		return nil
	})
	return u, err
}

// StartCompaction creates an empty copy. The caller must call Cancel before it starts another. Any goroutine may call both.
func (m *Machine) StartCompaction() (*Compaction, error) {
	s := m.store.Load()
	if s == nil {
		return nil, errNotOpen
	}
	s.integrity.mu.Lock()
	defer s.integrity.mu.Unlock()
	if m.store.Load() != s {
		return nil, errNotOpen
	}
	path := filepath.Join(s.dir, copyFile)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: boltfile.PageBytes, FreelistType: bbolt.FreelistMapType,
		NoSync: true, NoGrowSync: true})
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	s.integrity.compaction = &Compaction{store: s, db: db, pass: scrub{found: digests{}}}
	return s.integrity.compaction, nil
}

// Cancel deletes the copy, unless it was installed.
func (c *Compaction) Cancel() { c.store.cancelCompaction() }

func (s *store) cancelCompaction() {
	s.integrity.mu.Lock()
	defer s.integrity.mu.Unlock()
	s.integrity.compaction.discard(errCanceled)
}

// discard ends the compaction if cause is not nil. c may be nil.
func (c *Compaction) discard(cause error) {
	if c != nil && c.err == nil && cause != nil {
		c.err, c.store.integrity.compaction = cause, nil
		_ = errors.Join(c.db.Close(), os.Remove(filepath.Join(c.store.dir, copyFile))) // Open removes it too
	}
}

// Step copies and fsyncs further entries, and reports whether all are copied. It may be called from any goroutine.
func (c *Compaction) Step() (isComplete bool, err error) {
	c.store.integrity.mu.Lock()
	defer c.store.integrity.mu.Unlock()
	if c.err != nil {
		return false, c.err
	}
	c.discard(c.store.inspect(func(v *view) error {
		var writes []rawWrite
		position := scrub{bucket: c.pass.bucket, key: c.pass.key}
		_, isComplete = position.advance(v, copyStepBytes, func(w rawWrite) { writes = append(writes, w) })
		c.pass.bucket, c.pass.key = position.bucket, position.key
		if isComplete {
			c.pass.bucket = "\xff" // follows all tables, including future ones
		}
		return cmp.Or(c.write(writes, appendFill), c.db.Sync())
	}))
	return isComplete, c.err
}

// write stores entries in the copy, and updates its digests.
func (c *Compaction) write(writes []rawWrite, fill float64) (err error) {
	for len(writes) > 0 && err == nil {
		err = c.db.Update(func(tx *bbolt.Tx) error {
			for size := 0; len(writes) > 0 && size < copyStepBytes; writes = writes[1:] {
				w := writes[0]
				bucket, err := tx.CreateBucketIfNotExists([]byte(w.bucket))
				if err != nil {
					return err
				}
				old := bucket.Get(w.key)
				if strings.HasPrefix(w.bucket, tablePrefix) {
					c.pass.found.add(w.bucket, digestOf(w.stored).minus(digestOf(old)))
				}
				bucket.FillPercent = fill
				if w.stored == nil {
					err = bucket.Delete(w.key)
				} else {
					err = bucket.Put(w.key, w.stored)
				}
				if err != nil {
					return err
				}
				size += len(w.key) + len(w.stored) + len(old) + changeOverhead
			}
			return nil
		})
	}
	return err
}

// Install replaces the file with a complete copy, and opens the state again. It must be called like Apply, directly after a commit, and
// waits for running snapshots. If it returns an error, the machine is unusable. If only the copy has failed, Step returns the reason.
// It does nothing during ReadCommit, and can be repeated.
func (m *Machine) Install(c *Compaction) (isInstalled bool, err error) {
	if isLocked := m.installing.TryLock(); !isLocked {
		return false, nil
	}
	defer m.installing.Unlock()
	s := c.store
	if isSealed := c.seal(); !isSealed {
		return false, nil
	}
	if err := m.Close(); err != nil {
		return false, err
	}
	renameErr := vfs.OS{}.Rename(filepath.Join(s.dir, copyFile), filepath.Join(s.dir, boltfile.MapsFile))
	for {
		_, err = m.Open(s.dir) // fsyncs the directory; until then both files have the same commit
		lacksDescriptors := errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
		if !lacksDescriptors || m.host.AwaitSpace(err) != nil {
			return renameErr == nil, err
		}
	}
}

// seal completes and closes the copy, and reports whether that has succeeded.
func (c *Compaction) seal() bool {
	in := &c.store.integrity
	in.mu.Lock()
	defer in.mu.Unlock()
	if c.err == nil {
		c.discard(c.store.inspect(c.complete))
	}
	if c.err != nil {
		return false
	}
	c.err, in.compaction = errors.New("the copy is closed"), nil
	return true
}

// complete copies the buckets other than tables, deletes dropped tables, and verifies the result.
func (c *Compaction) complete(v *view) error {
	var writes []rawWrite
	for _, name := range metadataBuckets {
		for key, stored := range v.Cursor(name).All {
			writes = append(writes, rawWrite{string(name), key, stored})
		}
	}
	if err := c.write(writes, appendFill); err != nil {
		return err
	}
	err := c.db.Update(func(tx *bbolt.Tx) (err error) {
		for _, name := range boltfile.ReadPages(tx).Names {
			if !slices.Contains(v.Names, name) {
				delete(c.pass.found, name)
				err = cmp.Or(err, tx.DeleteBucket([]byte(name)))
			}
		}
		if err != nil || v.digests == nil {
			return err
		}
		return v.digests.put(tx)
	})
	if err != nil {
		return err
	}
	expected := integrity{digests: c.store.integrity.digests, scrub: c.pass}
	err = c.db.View(func(tx *bbolt.Tx) error { return expected.finishScrub(newView(tx)) })
	return errors.Join(err, c.db.Sync(), c.db.Close())
}
