package boltfile_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

var pacedBucket = []byte("paced")

// openUnpaced does not use boltfile.Open, which would call Pace itself.
func openUnpaced(t *testing.T, dir string) *bbolt.DB {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, boltfile.MapsFile), 0o600, &bbolt.Options{PageSize: boltfile.PageBytes})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// commitMebibytes commits a new bucket of the given size.
func commitMebibytes(db *bbolt.DB, count int) error {
	const valueBytes = 64 << 10
	return db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket(pacedBucket)
		for key := 0; key < count<<20/valueBytes && err == nil; key++ {
			err = bucket.Put([]byte{byte(key)}, make([]byte, valueBytes))
		}
		return err
	})
}

// TestPace fails if a new version of bbolt no longer writes through the function that Pace wraps.
func TestPace(t *testing.T) {
	db, windows := openUnpaced(t, t.TempDir()), 0
	boltfile.Pace(db, func() error {
		windows++
		return nil
	})

	if err := commitMebibytes(db, 8); err != nil || windows < 6 || windows > 9 {
		t.Errorf("a commit of 8 MiB = %v in %d windows, want about 8", err, windows)
	}
}

// The commit has only one full window, so the error must be collected before the meta page.
func TestWritebackErrorFailsTheCommit(t *testing.T) {
	db := openUnpaced(t, t.TempDir())
	boltfile.Pace(db, func() error { return syscall.EIO })
	if err := commitMebibytes(db, 1); !errors.Is(err, syscall.EIO) {
		t.Errorf("the commit = %v, want EIO", err)
	}

	_ = db.View(func(tx *bbolt.Tx) error {
		if tx.Bucket(pacedBucket) != nil {
			t.Error("the failed commit is visible")
		}
		return nil
	})
}
