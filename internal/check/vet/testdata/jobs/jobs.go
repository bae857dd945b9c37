// Package jobs has unsafe uses of bbolt, and safe ones that look alike.
package jobs

import (
	"errors"
	"log"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

const name = "jobs"

var errStop = errors.New("stop")

func jobsOf(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket([]byte(name)) }

func bucketsOf(tx *bbolt.Tx) (jobs, done *bbolt.Bucket) { return jobsOf(tx), tx.Bucket([]byte("done")) }

func newest(b *bbolt.Bucket) []byte {
	key, _ := b.Cursor().Last() // want in the write "calls" -> calls -> newest
	return key
}

var previous = (*bbolt.Cursor).Prev // want Use bolt.Descend.

type queue struct{ *bbolt.Bucket }

func (q queue) size() int { return q.Stats().KeyN } // want Bucket.Inspect().KeyN

func calls(tx *bbolt.Tx, _ statemachine.Meta, key []byte) (int, error) {
	jobs, done := bucketsOf(tx)
	c := jobs.Cursor()
	last := c.Last // want Use bolt.Last
	last()
	previous(c)
	c.Last() //connect:allow nothing is ever deleted
	log.Print(jobs.Stats().KeyN, tx.ID())
	jobs.IncSequence()                      // want Bucket.NextSequence
	_ = jobs.MoveBucket(newest(jobs), done) // want Use bolt.MoveBucket.
	_ = jobs.Put(key, nil)                  // want Put []byte{}.
	_ = jobs.Put(key, []byte(nil))          // want Put []byte{}.
	_ = jobs.Put(key, []byte{})
	if !tx.Writable() {
		return 0, tx.Rollback() // want Tx.Rollback
	}
	size := queue{jobs}.size
	return size(), nil
}

func remove(b *bbolt.Bucket, key []byte) error {
	return b.Delete(key) // want unsafeLoops -> remove
}

func unsafeLoops(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) (int, error) {
	jobs := jobsOf(tx)
	c := jobs.Cursor()
	del := jobs.Delete
	for key, _ := c.First(); key != nil; key, _ = c.Next() {
		if err := c.Delete(); err != nil { // want bolt.Ascend
			return 0, err
		}
		_ = del(key) // want Bucket.Delete changes a bucket
		_ = remove(jobsOf(tx), key)
	}
	_ = remove(tx.Bucket([]byte("done")), nil)
	return 0, tx.Bucket([]byte("jobs")).ForEach(func(key, value []byte) error {
		return tx.Bucket([]byte(name)).Put(value, key) // want Bucket.Put changes a bucket
	})
}

func put(b *bbolt.Bucket, key []byte) error { return b.Put(key, key) }

func safeLoops(tx *bbolt.Tx, _ statemachine.Meta, a struct{ From, To []byte }) (keep int, err error) {
	jobs, done := bucketsOf(tx)
	_ = put(jobs, a.From)
	c := jobs.Cursor()
	for key, _ := c.First(); key != nil; key, _ = c.Next() {
		_ = put(done, key)
		_ = jobs.Bucket(key).Delete(key)
		switch len(key) {
		case 1:
			return 0, c.Delete()
		}
		if len(key) == 2 {
			_ = jobs.Delete(key)
			break
		}
	}
	for key, _ := c.First(); key != nil; {
		if len(key) > 1 {
			key, _ = c.Next()
			continue
		}
		_ = c.Delete()
		key, _ = c.Seek(key)
	}
	_ = tx.Bucket(a.From).ForEach(func(key, value []byte) error { return tx.Bucket(a.To).Put(key, value) })
	_ = jobs.ForEach(func(key, _ []byte) error {
		_ = jobs.Delete(key)
		return errStop
	})
	for key := range bolt.Descend(jobs, nil) {
		if keep--; keep < 0 {
			err = errors.Join(err, jobs.Delete(key))
		}
	}
	return keep, err
}

type transaction = *bbolt.Tx

type store struct{ tx transaction }

func aliased(tx transaction, _ statemachine.Meta, _ struct{}) (int, error) {
	s := store{tx}
	return 0, jobsOf(tx).ForEach(func(key, _ []byte) error { return jobsOf(s.tx).Delete(key) }) // want Bucket.Delete changes a bucket
}

// The commands.
var (
	Aliased     = statemachine.Write("aliased", aliased)
	Calls       = statemachine.Write("calls", calls)
	UnsafeLoops = statemachine.Write("unsafe", unsafeLoops)
	SafeLoops   = statemachine.Write("safe", safeLoops)
	Writable    = statemachine.Read("writable", func(tx *bbolt.Tx, _ struct{}) (bool, error) { return tx.Writable(), nil }) // want Tx.Writable
	Size        = statemachine.Read("size", func(tx *bbolt.Tx, _ struct{}) (int64, error) { return tx.Size(), nil }).Volatile()
)

// inspect is no command, and may have a database of its own.
func inspect(tx *bbolt.Tx) int64 { return tx.Size() }
