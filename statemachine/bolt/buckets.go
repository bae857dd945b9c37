package bolt

import (
	"bytes"
	"errors"
	"iter"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// Ascend yields the keys and values of b in ascending order, for all keys >= from. If from is empty, iteration starts
// at the first key. A nil value indicates a nested bucket.
//
// Unlike with a cursor, the loop body may modify b. Each step continues at the next greater key in the modified bucket.
func Ascend(b *bbolt.Bucket, from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		c := b.Cursor()
		key, value := c.Seek(from)
		for key != nil {
			if !yield(key, normalize(b, key, value)) {
				return
			}
			// A change invalidates the position of the cursor.
			visited := key
			if key, value = c.Seek(visited); bytes.Equal(key, visited) {
				key, value = c.Next()
			}
		}
	}
}

// Descend yields the keys and values of b in descending order, for all keys < below. If below is empty, iteration
// starts at the last key. A nil value indicates a nested bucket. Use Descend instead of Cursor.Prev.
//
// The loop body may modify b. Keys inserted during the iteration may be skipped, but every replica skips the same keys.
func Descend(b *bbolt.Bucket, below []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		c := reverseCursor{cursor: b.Cursor()}
		key, value := c.before(below)
		for key != nil {
			// Look ahead while key still exists. A search for a deleted key crosses all emptied pages that follow it, which
			// would make a loop that deletes quadratic.
			next, _ := c.before(key)
			if !yield(key, normalize(b, key, value)) || next == nil {
				return
			}
			if key, value = c.cursor.Seek(next); !bytes.Equal(key, next) {
				key, value = c.before(next)
			}
		}
	}
}

// Last returns the greatest key of b and its value, or nil if b is empty. It replaces Cursor.Last.
func Last(b *bbolt.Bucket) (key, value []byte) {
	c := reverseCursor{cursor: b.Cursor()}
	if key, value = c.before(nil); key == nil {
		return nil, nil
	}
	return key, normalize(b, key, value)
}

// reverseCursor moves backwards over pages that deletes have emptied, which bbolt removes only when it commits.
type reverseCursor struct {
	cursor *bbolt.Cursor
	first  []byte // the least key at the previous step; nil before the first step
}

// before returns the greatest key that is less than limit, or nil. An empty limit is above all keys.
func (c *reverseCursor) before(limit []byte) (key, value []byte) {
	// Cursor.Last never returns if all pages are empty, and Cursor.Prev returns nil both for an empty page and at the
	// beginning. So first establish that there is a key to find.
	if c.first, _ = c.cursor.Seek(c.first); c.first == nil {
		return nil, nil
	}
	if len(limit) == 0 {
		return c.cursor.Last()
	}
	if bytes.Compare(c.first, limit) >= 0 {
		return nil, nil
	}
	c.cursor.Seek(limit)
	for key == nil {
		key, value = c.cursor.Prev()
	}
	return key, value
}

// normalize turns a nil value that was put since the last commit into the empty value that it is afterwards.
func normalize(b *bbolt.Bucket, key, value []byte) []byte {
	if value == nil && b.Bucket(key) == nil {
		return []byte{}
	}
	return value
}

// BucketNames returns the names of the service's top-level buckets, in ascending order. It replaces Tx.ForEach and
// Tx.Cursor, which also return Connect's internal bucket.
func BucketNames(tx *bbolt.Tx) (names [][]byte) {
	for name := range Ascend(rootBucket(tx), nil) {
		if !bytes.Equal(name, boltfile.RecordsBucket) {
			names = append(names, name)
		}
	}
	return names
}

func rootBucket(tx *bbolt.Tx) *bbolt.Bucket { return tx.Cursor().Bucket() }

var errMoveIntoItself = errors.New("bolt: a bucket cannot be moved into itself")

// MoveBucket moves the named bucket from src to dst; nil stands for the top level. It replaces Tx.MoveBucket and
// Bucket.MoveBucket. It copies the content, so time and memory grow with the size of the bucket.
//
// It returns an error and changes nothing if src has no such bucket, if the name already exists in dst, or if dst is
// the moved bucket or inside it.
func MoveBucket(tx *bbolt.Tx, name []byte, src, dst *bbolt.Bucket) error {
	if src == nil {
		src = rootBucket(tx)
	}
	if dst == nil {
		dst = rootBucket(tx)
	}
	moved := src.Bucket(name)
	if moved == nil {
		return bbolterrors.ErrBucketNotFound
	}
	if containsBucket(moved, dst) {
		return errMoveIntoItself
	}
	if err := copyBucket(moved, dst, name); err != nil {
		return err
	}
	return src.DeleteBucket(name)
}

// containsBucket reports whether inner is outer or is nested in it. A write transaction has one pointer for each bucket.
func containsBucket(outer, inner *bbolt.Bucket) bool {
	if outer == inner {
		return true
	}
	for key, value := range Ascend(outer, nil) {
		if value == nil && containsBucket(outer.Bucket(key), inner) {
			return true
		}
	}
	return false
}

// copyBucket creates a copy of b in parent, with its sequence and its nested buckets.
func copyBucket(b, parent *bbolt.Bucket, name []byte) error {
	created, err := parent.CreateBucket(name)
	if err != nil {
		return err
	}
	for key, value := range Ascend(b, nil) {
		if value == nil {
			err = copyBucket(b.Bucket(key), created, key)
		} else {
			err = created.Put(key, value)
		}
		if err != nil {
			return err
		}
	}
	return created.SetSequence(b.Sequence())
}
