package bolt_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine/bolt"
)

// store is a bbolt database with an open transaction, like that of the machine, but without fsync.
type store struct {
	t  *testing.T
	db *bbolt.DB
	tx *bbolt.Tx
}

func newStore(t *testing.T) *store {
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{PageSize: 4096, NoSync: true, NoGrowSync: true})
	must(t, err)
	s := &store{t: t, db: db}
	s.tx, err = db.Begin(true)
	must(t, err)
	t.Cleanup(func() { _ = s.tx.Rollback(); _ = db.Close() })
	return s
}

func (s *store) commit() {
	must(s.t, s.tx.Commit())
	var err error
	s.tx, err = s.db.Begin(true)
	must(s.t, err)
}

// checkPages commits, and fails the test if a page is leaked or used twice.
func (s *store) checkPages() {
	s.commit()
	for err := range s.tx.Check() {
		s.t.Error(err)
	}
}

// bucket returns the bucket with a path such as "a/b", and creates it if necessary.
func (s *store) bucket(path string) *bbolt.Bucket {
	b := s.tx.Cursor().Bucket()
	for name := range strings.SplitSeq(path, "/") {
		var err error
		b, err = b.CreateBucketIfNotExists([]byte(name))
		must(s.t, err)
	}
	return b
}

const keySpace = 120

// key is long, so that a few dozen keys make a tree of three levels.
func key(n int) []byte { return fmt.Appendf(nil, "%03d%s", n, strings.Repeat(".", 400)) }

func pair(key, value []byte) string {
	return fmt.Sprintf("%.3s=%.8s/%t", key, value, value == nil)
}

// pairs returns the content of a bucket, without that of nested buckets, as a forward cursor sees it.
func pairs(b *bbolt.Bucket, include func(key []byte) bool) (list []string) {
	c := b.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if include(k) {
			list = append(list, pair(k, v))
		}
	}
	return list
}

func everyKey([]byte) bool { return true }

// dump returns the content of a bucket with its sequence and nested buckets.
func dump(b *bbolt.Bucket) string {
	text := fmt.Sprint(b.Sequence(), pairs(b, everyKey))
	_ = b.ForEachBucket(func(name []byte) error {
		text += fmt.Sprintf("%s{%s}", name, dump(b.Bucket(name)))
		return nil
	})
	return text
}

// operate performs a random safe operation and returns its result. It checks Ascend, Descend and Last against a forward cursor.
func (s *store) operate(r *rand.Rand) string {
	paths := []string{"a", "a", "a", "b", "a/b", "a/b/a", "b/b"}
	b := s.bucket(paths[r.IntN(len(paths))])
	from, count := r.IntN(keySpace), r.IntN(keySpace)
	name := []byte{"ab"[r.IntN(2)]}
	var bound []byte
	if r.IntN(3) > 0 {
		bound = key(from)
	}
	var got []string
	switch r.IntN(14) {
	case 0, 1, 2:
		for n := from; n < min(from+count, keySpace); n++ {
			must(s.t, b.Put(key(n), fmt.Append([]byte{}, r.IntN(1000))[:r.IntN(2)]))
		}
	case 3, 4:
		for n := from / 2; n < from+count; n++ {
			must(s.t, b.Delete(key(n)))
		}
	case 5:
		for k, v := range bolt.Ascend(b, bound) {
			got = append(got, pair(k, v))
		}
		s.wantEqual("Ascend", got, pairs(b, func(k []byte) bool { return bytes.Compare(k, bound) >= 0 }))
	case 6, 7:
		for k, v := range bolt.Descend(b, bound) {
			got = append(got, pair(k, v))
		}
		slices.Reverse(got)
		s.wantEqual("Descend", got, pairs(b, func(k []byte) bool { return bound == nil || bytes.Compare(k, bound) < 0 }))
	case 8, 9: // change the bucket at, before and after the current key
		iterate := bolt.Ascend
		if r.IntN(2) == 0 {
			iterate = bolt.Descend
		}
		for k, v := range iterate(b, bound) {
			s.wantEqual("the value in a loop", []string{pair(k, v)}, []string{pair(k, b.Get(k))})
			got = append(got, pair(k, v), fmt.Sprint(b.Delete(k), b.Delete(key(r.IntN(keySpace)))))
			if r.IntN(4) == 0 {
				must(s.t, b.Put(key(r.IntN(keySpace)), []byte("new")))
			}
			if len(got) > 2*count {
				break
			}
		}
	case 10:
		dst := s.bucket(paths[r.IntN(len(paths))])
		moved, before := b.Bucket(name), dump(s.tx.Cursor().Bucket())
		if moved == nil {
			return fmt.Sprint(bolt.MoveBucket(s.tx, name, b, dst))
		}
		content := dump(moved)
		if err := bolt.MoveBucket(s.tx, name, b, dst); err != nil {
			s.wantEqual("after a rejected move", []string{dump(s.tx.Cursor().Bucket())}, []string{before})
			return err.Error()
		}
		s.wantEqual("the moved bucket", []string{dump(dst.Bucket(name)), fmt.Sprint(b.Bucket(name) == nil)}, []string{content, "true"})
	case 11:
		_, err := b.CreateBucket(name)
		got = append(got, fmt.Sprint(err, b.DeleteBucket([]byte("b"))))
	case 12:
		c := b.Cursor()
		for k, v := c.Seek(bound); v != nil && len(got) < count; k, v = c.Seek(bound) {
			got = append(got, pair(k, v), fmt.Sprint(c.Delete()))
		}
	case 13:
		b.FillPercent = r.Float64()
		must(s.t, b.SetSequence(b.InSequence()+uint64(count)))
		got = append(got, fmt.Sprint(b.NextSequence()))
	}
	all := append([]string{pair(nil, nil)}, pairs(b, everyKey)...)
	s.wantEqual("Last", []string{pair(bolt.Last(b))}, all[len(all)-1:])
	return fmt.Sprint(got, all, b.Inspect(), pair(nil, b.Get(key(from))), bolt.BucketNames(s.tx))
}

func (s *store) wantEqual(what string, got, want []string) {
	s.t.Helper()
	if !slices.Equal(got, want) {
		s.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestSafeOperationsDoNotDependOnCommits(t *testing.T) {
	t.Parallel()
	for seed := range fulltest.Count[uint64](1, 4) {
		var want []string
		// A commit follows each operation with this probability. Without commits, each bucket stays a single node.
		for _, probability := range []float64{0, 1, 0.3, 0.1} {
			s := newStore(t)
			operations, commits := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
			var got []string
			for range 200 {
				got = append(got, s.operate(operations))
				if commits.Float64() < probability {
					s.commit()
				}
			}
			s.checkPages()
			got = append(got, dump(s.tx.Cursor().Bucket()))
			if want == nil {
				want = got
			}
			for i := range want {
				if got[i] != want[i] {
					t.Fatalf("seed %d, commit probability %v, operation %d:\n%s\nwithout commits:\n%s", seed, probability, i, got[i], want[i])
				}
			}
		}
	}
}

func TestBucketWhosePagesAreAllEmpty(t *testing.T) {
	s := newStore(t)
	for n := range keySpace {
		must(t, s.bucket("a").Put(key(n), []byte("job")))
	}
	s.commit()
	b := s.bucket("a")
	for k := range bolt.Descend(b, nil) {
		must(t, b.Delete(k))
	}
	if k, v := bolt.Last(b); k != nil || v != nil {
		t.Errorf("Last = %s, want nil", pair(k, v))
	}
	must(t, b.Put(key(50), nil))
	if got, want := pair(bolt.Last(b)), pair(key(50), []byte{}); got != want {
		t.Errorf("Last = %s, want %s", got, want)
	}
}

// bbolt 1.5.0 skips nested buckets if their parent has uncommitted changes, and leaks their pages. The check after a panic then
// reports the state as corrupted.
func TestDeleteBucketFreesNestedBuckets(t *testing.T) {
	s := newStore(t)
	for _, path := range []string{"a/a", "a/b", "a/c"} {
		must(t, s.bucket(path).Put(key(0), make([]byte, 4096)))
	}
	s.commit()
	must(t, s.bucket("a").Put(key(0), []byte("uncommitted")))
	must(t, s.tx.DeleteBucket([]byte("a")))
	s.checkPages()
}

func TestTopLevelBuckets(t *testing.T) {
	s := newStore(t)
	s.bucket("\x00connect")
	s.bucket("a/b")
	must(t, bolt.MoveBucket(s.tx, []byte("b"), s.bucket("a"), nil))
	s.wantEqual("names", []string{fmt.Sprintf("%s", bolt.BucketNames(s.tx))}, []string{"[a b]"})
	must(t, bolt.MoveBucket(s.tx, []byte("a"), nil, s.bucket("b")))
	if err := bolt.MoveBucket(s.tx, []byte("b"), nil, s.bucket("b/a")); err == nil {
		t.Error("a bucket was moved into itself")
	}
	s.wantEqual("names", []string{fmt.Sprintf("%s", bolt.BucketNames(s.tx))}, []string{"[b]"})
}
