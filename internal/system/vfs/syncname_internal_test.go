package vfs

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
)

func TestSyncNameSkipsParentsThatItCannotHaveChanged(t *testing.T) {
	for _, test := range []struct {
		name               string
		parent, path, want error // parent and path are the results of their fsyncs
	}{
		{name: "unreadable parent", parent: fs.ErrPermission},
		{name: "read-only parent of a writable directory", parent: syscall.EROFS},
		{name: "file system that has become read-only", parent: syscall.EROFS, path: syscall.EROFS, want: syscall.EROFS},
		{name: "I/O error", parent: syscall.EIO, want: syscall.EIO},
	} {
		path := filepath.Join("parent", "dir")
		results := map[string]error{"parent": test.parent, path: test.path}
		err := syncName(path, func(dir string) error { return results[dir] })
		if !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, err, test.want)
		}
	}
}
