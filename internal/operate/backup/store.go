package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Store holds backup files: the local file system, or an object store. Its methods are safe for concurrent use. They fail with
// [os.ErrNotExist] for a missing path, and with [ErrUnavailable] if a request to a remote store fails.
type Store interface {
	// Open opens a file for reading. Close may be called concurrently with Read, to interrupt it.
	Open(path string) (io.ReadCloser, error)
	IsDir(path string) (bool, error)
	// Names returns the sorted names of the entries of a directory.
	Names(dir string) ([]string, error)
	// Remove durably removes files of a directory, in order. It ignores missing files.
	Remove(dir string, paths []string) error
	Join(dir, name string) string
}

// Local is the [Store] of the local file system.
type Local struct{}

func (Local) Open(path string) (io.ReadCloser, error) { return os.Open(path) }

func (Local) Join(dir, name string) string { return filepath.Join(dir, name) }

func (Local) IsDir(path string) (bool, error) {
	info, err := os.Stat(path)
	return err == nil && info.IsDir(), err
}

func (Local) Names(dir string) ([]string, error) { return vfs.OS{}.List(dir) }

func (Local) Remove(dir string, paths []string) error {
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return vfs.OS{}.SyncDir(dir)
}

// ReadControl returns the content of a small file, such as [CheckedName]. It truncates a file that is larger than a frame.
func ReadControl(store Store, path string) ([]byte, error) {
	f, err := store.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	return io.ReadAll(io.LimitReader(f, dataBytes))
}
