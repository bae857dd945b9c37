//go:build linux

package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// The check of a doubted state finds a page that the disk cannot read, and does not crash the process. Here the file is
// truncated after it was mapped. The check gets the path of an intact copy, because it compares the file size first.
func TestPageThatCannotBeReadIsFound(t *testing.T) {
	m := &machine{dir: t.TempDir()}
	path, whole := filepath.Join(m.dir, stateFile), filepath.Join(m.dir, "whole")
	var err error
	if m.db, err = bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageBytes}); err != nil {
		t.Fatal(err)
	}
	mapped.Add(1)
	err = m.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		for i := 0; i < 1000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%08d", i), make([]byte, 100))
		}
		return err
	})
	if err == nil {
		err = m.db.View(func(tx *bbolt.Tx) error { return tx.CopyFile(whole, 0o600) })
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(m.dir, doubtFile), nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(path, 2*pageBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // as open does
	if err := m.check(whole); !errors.Is(err, statemachine.ErrCorrupt) {
		t.Errorf("%v, want %v", err, statemachine.ErrCorrupt)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

type closed struct{}

func (closed) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// After a failed write, for example while the node closes, the rest of a large state is not read. Here reading the last
// page would panic.
func TestWalkEndsWithItsWriter(t *testing.T) {
	path := filepath.Join(t.TempDir(), stateFile)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageBytes})
	if err != nil {
		t.Fatal(err)
	}
	last := bytes.Repeat([]byte("last"), 250)
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		for i := 0; i < 2000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%08d", i), make([]byte, 1000))
		}
		return errors.Join(err, b.Put([]byte("last"), last))
	})
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err == nil {
		at := bytes.Index(data, last) / pageBytes * pageBytes
		clear(data[at : at+pageBytes])
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	err = db.View(func(tx *bbolt.Tx) error { return writeState(tx, closed{}) })
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("%v, want that of the writer", err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// The states of the largest possible number of groups fit in the address space of a process, which is 128 TiB.
func TestStatesOfAllGroupsCanBeMapped(t *testing.T) {
	const groups = 1 << 14
	defer mapped.Store(mapped.Load())
	total := 0
	for range groups {
		total += mapBytes("new")
		mapped.Add(1)
	}
	if total > 100<<40 {
		t.Errorf("%d states take %d TiB", groups, total>>40)
	}
}
