package snap_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/snap"
)

func TestCommitIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		s := open(t, dir)
		calls := fsynctest.Record(t, dir, func() error {
			write(t, s, meta(1), content(1, 1000))
			return nil
		})
		calls.Before("rename *.snap").WantSynced("*.tmp")
		calls.WantSynced(".")
	})
}

func TestWriterFsyncsIncrementally(t *testing.T) {
	fsynctest.Run(t, func() {
		for _, enable := range []func(*snap.Writer){(*snap.Writer).SyncIncrementally, (*snap.Writer).SyncWithoutPauses} {
			dir := t.TempDir()
			w, err := open(t, dir).Create(meta(1))
			if err != nil {
				t.Fatal(err)
			}
			enable(w)
			calls := fsynctest.Record(t, dir, func() error {
				_, writeErr := w.Write(make([]byte, 5<<20))
				_, err := w.Commit()
				return errors.Join(writeErr, err)
			})
			// The first fsync is bbolt's for a new file, the second is for the first 4 MiB, and the last is for the trailer.
			calls.After("fsync *.tmp").After("fsync *.tmp").WantSynced("*.tmp")
		}
	})
}

func TestReceiveIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		s := open(t, dir)
		receive := func(index uint64, size int) fsynctest.Calls {
			m, file := sourceSnapshot(t, index, size)
			return fsynctest.Record(t, dir, func() error { return s.Receive(m, bytes.NewReader(file)) })
		}

		calls := receive(1, 1000)
		calls.Before("rename *.snap").WantSynced("*")
		calls.WantSynced(".")

		// A large file is also fsynced while it arrives.
		receive(2, 17<<20).Before("rename *.snap").After("fsync *").WantSynced("*")
	})
}

func TestOpenAndRemovalsFsyncTheDirectory(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		write(t, open(t, dir), meta(1), content(1, 1000))
		if err := os.WriteFile(filepath.Join(dir, "unfinished.tmp"), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		var s *snap.Store
		fsynctest.Record(t, dir, func() error {
			s = open(t, dir)
			return nil
		}).WantSynced(".")
		fsynctest.Record(t, dir, s.RemoveUnfinished).After("remove *.tmp").WantSynced(".")
		fsynctest.Record(t, dir, func() error { return s.RemoveGroup(7) }).After("remove *.snap").WantSynced(".")
	})
}
