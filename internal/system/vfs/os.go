package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// OS is the file system of the host. The zero value is ready for use.
//
// Its syncs reach the medium on every supported system: SyncData is fdatasync on Linux, F_FULLFSYNC on macOS
// (where plain fsync stops at the drive's cache), FlushFileBuffers on Windows and fsync elsewhere.
type OS struct{}

var _ FS = OS{}

// openFlags are the flags that FS.OpenFile allows.
const openFlags = os.O_RDONLY | os.O_RDWR | os.O_CREATE | os.O_EXCL

// CheckOpenFlags returns an error if flag is not allowed by [FS.OpenFile].
func CheckOpenFlags(name string, flag int) error {
	if flag&^openFlags != 0 {
		err := fmt.Errorf("flag %#x: %w", flag, fs.ErrInvalid)
		return &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return nil
}

// OpenFile opens a regular file; new files get mode 0600.
func (OS) OpenFile(name string, flag int) (File, error) {
	if err := CheckOpenFlags(name, flag); err != nil {
		return nil, err
	}
	var f *os.File
	err := retryInUse(func() (err error) { // a concurrent rename or removal holds a handle
		f, err = os.OpenFile(name, flag, 0o600)
		return err
	})
	if err != nil {
		return nil, mapError(err)
	}
	if flag&os.O_CREATE != 0 {
		overwriteInPlace(f)
	}
	return &osFile{f: f}, nil
}

// Remove removes a file or an empty directory.
func (OS) Remove(name string) error {
	return mapError(retryInUse(func() error { return os.Remove(name) }))
}

// RemoveAll is like os.RemoveAll. On Windows it waits briefly for files that are in use, as [OS.Remove] and [OS.Rename] do.
func RemoveAll(path string) error { return retryInUse(func() error { return os.RemoveAll(path) }) }

// Rename moves a file over newName in one step.
func (OS) Rename(oldName, newName string) error { return mapError(rename(oldName, newName)) }

// List returns the names in a directory, sorted.
func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
	}
	return names, nil
}

// MkdirAll makes a directory and its missing parents, each durable before the next is made.
//
// It also syncs the name of the deepest directory that already exists, because a process may have died between
// creating that directory and syncing its parent. If that parent is unreadable or read-only, the sync is skipped: this
// program cannot have created the directory there.
func (o OS) MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	info, err := os.Stat(dir)
	if err == nil {
		if !info.IsDir() {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: errors.New("not a directory")}
		}
		return o.SyncName(dir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if parent == dir {
		return err
	}
	if err := o.MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return mapError(err)
	}
	return o.SyncDir(parent)
}

// SyncDir makes the names in a directory durable. On a file system that cannot sync directories it does
// nothing.
func (OS) SyncDir(dir string) error { return mapError(syncDir(dir)) }

// SyncName makes the name of a file or directory durable, after it was created or renamed. It does nothing if
// the parent directory is not readable, because syncing a directory needs read permission. It also skips a read-only
// parent of a mount point or link, such as the parent of /tmp on macOS.
func (o OS) SyncName(path string) error { return syncName(path, o.SyncDir) }

func syncName(path string, fsync func(dir string) error) error {
	err := fsync(filepath.Dir(path))
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil
	case errors.Is(err, syscall.EROFS):
		// A file system also becomes read-only after a disk error, and may then have lost the name. In that case, path is
		// on the same file system, so its fsync fails too.
		return fsync(path)
	default:
		return err
	}
}

// SyncTree fsyncs dir, and the directories and regular files under it. It skips those that this process may not write.
func (o OS) SyncTree(dir string) error {
	root := dir + string(filepath.Separator) // follows dir if it is a symbolic link
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir():
			err = o.SyncDir(path)
		case entry.Type().IsRegular():
			var f File
			if f, err = o.OpenFile(path, os.O_RDWR); err == nil {
				err = errors.Join(f.Sync(), f.Close())
			}
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil
		}
		return err
	})
}

// Lock takes an exclusive advisory lock (flock, or LockFileEx on Windows) that belongs to the
// returned handle, so it also excludes a second Lock in the same process.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, mapError(err)
	}
	if err := lockFile(f); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	dir, err := lockDir(filepath.Dir(name))
	if err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, heldLock{File: f}.Close())
	}
	return heldLock{File: f, dir: dir}, nil
}

// TryLock takes an exclusive advisory lock on an open file or directory, until it is closed. It returns [ErrLocked] if another
// handle has the lock. It does nothing on Windows, where a lock would block readers, and an open file cannot be deleted.
func TryLock(f *os.File) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	return lockFile(f)
}

// heldLock is a file that is locked, with its directory unless that is nil.
type heldLock struct {
	*os.File
	dir *os.File
}

// Close unlocks before it closes. A child process that is just being started has a copy of the descriptor,
// which would keep the lock.
func (l heldLock) Close() (err error) {
	if l.dir != nil {
		err = heldLock{File: l.dir}.Close()
	}
	return errors.Join(err, Unlock(l.File), l.File.Close())
}

// osFile is a file of the host.
type osFile struct{ f *os.File }

var _ File = (*osFile)(nil)

// IsReplaced reports whether name certainly leads to another file than f. It may be called beside all methods of f.
func IsReplaced(f File, name string) bool {
	o, ok := f.(*osFile)
	if !ok {
		return false
	}
	open, openErr := o.f.Stat()
	named, namedErr := os.Stat(name)
	return openErr == nil && namedErr == nil && !os.SameFile(open, named)
}

func (o *osFile) ReadAt(p []byte, off int64) (int, error) { return o.f.ReadAt(p, off) }

func (o *osFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := o.f.WriteAt(p, off)
	return n, mapError(err)
}

func (o *osFile) WriteVectorAt(parts [][]byte, off int64) (int, error) {
	n, err := writeVector(o.f, parts, off)
	return n, mapError(err)
}

func (o *osFile) Close() error { return o.f.Close() }

func (o *osFile) Truncate(size int64) error { return mapError(o.f.Truncate(size)) }

func (o *osFile) Preallocate(size int64) error { return mapError(preallocate(o.f, size)) }

func (o *osFile) SyncData() error { return mapError(Flush(func() error { return syncData(o.f) })) }

func (o *osFile) Sync() error { return mapError(Flush(o.f.Sync)) }

func (o *osFile) Size() (int64, error) {
	info, err := o.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
