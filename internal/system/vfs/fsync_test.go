package vfs_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestOSFsyncs(t *testing.T) {
	fsynctest.Run(t, func() {
		disk, dir := vfs.OS{}, t.TempDir()
		record := func(action func(string) error, name string) fsynctest.Calls {
			return fsynctest.Record(t, dir, func() error { return action(filepath.Join(dir, name)) })
		}
		record(disk.MkdirAll, "a/b").WantSynced(".", "a")
		record(disk.MkdirAll, "a/b").WantSynced("a") // the process that created it may have been killed before its fsync
		record(disk.SyncDir, "a").WantSynced("a")
		record(disk.SyncName, "a").WantSynced(".")

		f, err := disk.OpenFile(filepath.Join(dir, "a/b/file"), os.O_RDWR|os.O_CREATE)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		fsynctest.Record(t, dir, f.Sync).WantSynced("a/b/file")
		fsynctest.Record(t, dir, f.SyncData).WantSynced("a/b/file")
		record(disk.SyncTree, "a").WantSynced("a", "a/b", "a/b/file")
	})
}

func TestReplaceFileIsAtomicAndDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		calls := fsynctest.Record(t, dir, func() error { return vfs.ReplaceFile(vfs.OS{}, filepath.Join(dir, "file"), []byte("new")) })
		calls.Before("rename file").WantSynced("file.new")
		calls.WantSynced(".")
	})
}

func TestKeepOwnerIsDurable(t *testing.T) {
	fulltest.Only(t)
	if err := os.Chown(t.TempDir(), 1, 1); err != nil || os.Geteuid() != 0 {
		t.Skip("requires root, with the right to change the owner of a file:", err)
	}
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "file"), nil, 0o600), os.Chown(dir, 1, 1)); err != nil {
			t.Fatal(err)
		}
		fsynctest.Record(t, dir, func() error { return vfs.KeepOwner(dir, "file") }).After("chown file").WantSynced("file")
	})
}
