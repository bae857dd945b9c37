//go:build linux

package boltfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/statemachine"
)

// Verifying a suspect state detects an unreadable page without crashing the process. Here the file is truncated after it was
// mapped. The check gets the path of an intact copy, because it compares the file size first.
func TestUnreadablePageIsDetected(t *testing.T) {
	dir := t.TempDir()
	path, intact := filepath.Join(dir, BucketsFile), filepath.Join(dir, "whole")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: PageBytes})
	if err != nil {
		t.Fatal(err)
	}
	mapped.Add(1)
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		for i := 0; i < 1000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%08d", i), make([]byte, 100))
		}
		return err
	})
	if err == nil {
		err = db.View(func(tx *bbolt.Tx) error { return tx.CopyFile(intact, 0o600) })
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, suspectFile), nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(path, 2*PageBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	readAll := func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("b")).ForEach(func(_, _ []byte) error { return nil })
	}
	if err := check(db, intact, readAll); !errors.Is(err, statemachine.ErrCorrupt) {
		t.Errorf("got %v, want %v", err, statemachine.ErrCorrupt)
	}
	if err := Close(db); err != nil {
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
		t.Errorf("mappings of %d states = %d TiB, want at most 100", groups, total>>40)
	}
}

// bbolt returns ErrInvalid both for corrupt meta pages and for a failed read. Only the former may be reported as ErrCorrupt.
func TestFailedReadIsNotCorruption(t *testing.T) {
	dir := t.TempDir()
	db, err := Open(dir, MapsFile, nil)
	if err != nil {
		t.Fatal(err)
	}
	path := db.Path()
	defer Close(db)
	if err := openError(path, bbolterrors.ErrInvalid); errors.Is(err, statemachine.ErrCorrupt) {
		t.Errorf("intact file: got %v, want an error other than ErrCorrupt", err)
	}
	writeOnly, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer writeOnly.Close()
	if err := openError(path, checkMeta(writeOnly)); errors.Is(err, statemachine.ErrCorrupt) {
		t.Errorf("unreadable file: got %v, want an error other than ErrCorrupt", err)
	}
	if _, err := writeOnly.Write(make([]byte, 2*PageBytes)); err != nil {
		t.Fatal(err)
	}
	if err := openError(path, bbolterrors.ErrInvalid); !errors.Is(err, statemachine.ErrCorrupt) {
		t.Errorf("file without meta pages: got %v, want ErrCorrupt", err)
	}
}

func TestOpenRepeatsAnInterruptedCreation(t *testing.T) {
	dir := t.TempDir()
	for pages := range int64(4) {
		db, err := Open(dir, BucketsFile, nil)
		if err != nil {
			t.Fatalf("%d pages: %v", pages, err)
		}
		if err := errors.Join(Close(db), os.Truncate(filepath.Join(dir, BucketsFile), (pages+1)*PageBytes)); err != nil {
			t.Fatal(err)
		}
	}
}
