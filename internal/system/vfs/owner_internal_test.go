//go:build unix

package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestOwnershipChangesOnlyInListedDirectories(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	other := filepath.Join(outside, "other")
	if err := errors.Join(os.MkdirAll(in("wal/lost+found"), 0o700), os.WriteFile(in("wal/1"), nil, 0o600),
		os.WriteFile(in("notes"), nil, 0o600), os.WriteFile(other, nil, 0o600), os.Symlink(outside, in("snap")),
		os.Symlink("../notes", in("wal/link")), os.Link(other, in("wal/0"))); err != nil {
		t.Fatal(err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	var got []string
	err = eachOwned(root, []string{"snap", "state", "wal"}, uint32(os.Geteuid()), func(f *os.File) error {
		got = append(got, f.Name())
		return nil
	})
	if want := []string{in("wal"), in("wal/1")}; !slices.Equal(got, want) || err == nil {
		t.Errorf("changed %q with the error %v; want %q, and an error about the link", got, err, want)
	}
}
