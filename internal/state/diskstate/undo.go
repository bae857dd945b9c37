package diskstate

import (
	"os"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// undoReserveBytes is the free space that an undo file leaves to the log and the state.
const undoReserveBytes = 64 << 20

// undoFile is a temporary file with the first version of each entry that was saved in it. Its buckets have the format of tables. An
// entry with an empty encoding means that the key was absent.
//
// It serves one snapshot, whose frozen.mu guards it, and is never fsynced or read after a restart. Atomic writes do not use it;
// see savepoint.
type undoFile struct {
	// db is nil until an entry is saved.
	db *bbolt.DB
}

// save stores the entries that edits replace, in transactions of bounded size.
func (u *undoFile) save(s *store, before *view, edits []edit) (err error) {
	if u.db == nil && len(edits) > 0 {
		u.db, err = bbolt.Open("undo", 0, &bbolt.Options{PageSize: boltfile.PageBytes, FreelistType: bbolt.FreelistMapType,
			NoSync: true, NoGrowSync: true, OpenFile: func(name string, _ int, _ os.FileMode) (*os.File, error) {
				file, err := os.CreateTemp(s.dir, name)
				if err == nil {
					_ = os.Remove(file.Name()) // so that a crash frees the space; on Windows, close removes it
				}
				return file, err
			}})
	}
	for len(edits) > 0 && err == nil {
		if s.host.FreeBytes() < undoReserveBytes {
			return ErrNoSpace
		}
		err = u.db.Update(func(tx *bbolt.Tx) error {
			edits, err = saveStep(tx, before, edits)
			return err
		})
	}
	return err
}

// saveStep saves entries of the first table in edits, and returns the remaining edits.
func saveStep(tx *bbolt.Tx, before *view, edits []edit) ([]edit, error) {
	name := bucketName(edits[0].table.id)
	bucket, err := tx.CreateBucketIfNotExists(name)
	if err != nil {
		return nil, err
	}
	raw, size := before.Cursor(name), 0
	for i, e := range edits {
		if e.table != edits[0].table || size >= stepBytes {
			return edits[i:], nil
		}
		key, overflow := splitKey(e.key)
		if bucket.Get(key) != nil {
			continue
		}
		stored := lookup(raw, key)
		if stored == nil {
			stored = encodeEntry(saltOf(name), key, overflow, &change{})
		}
		if err := bucket.Put(key, stored); err != nil {
			return nil, err
		}
		size += max(boltfile.PageBytes, (1+leafNeighbors)*len(stored))
	}
	return nil, nil
}

// read calls visit with a cursor for the bucket, or with nil if it has no saved entries.
func (u *undoFile) read(bucket []byte, visit func(*boltfile.Cursor)) error {
	if u.db == nil {
		visit(nil)
		return nil
	}
	return u.db.View(func(tx *bbolt.Tx) error {
		visit(boltfile.ReadPages(tx).Cursor(bucket))
		return nil
	})
}

func (u *undoFile) close() {
	if u.db != nil {
		path := u.db.Path()
		_ = u.db.Close() // its contents are no longer needed
		_ = os.Remove(path)
		u.db = nil
	}
}
