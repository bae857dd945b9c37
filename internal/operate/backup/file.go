package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/vfs"
)

// ReadFile calls [Read] for a local file.
func ReadFile(name string, visit func(*Group, *Reader) error) (*Reader, error) {
	return Read(Local{}, name, visit)
}

// Read calls visit for each group of a backup file, and verifies the file to its end.
func Read(store Store, name string, visit func(*Group, *Reader) error) (*Reader, error) {
	f, err := store.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	b, err := NewReader(f)
	if err == nil {
		err = b.Each(func(g *Group) error { return visit(g, b) })
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return b, nil
}

// CreateFile creates a backup file with the groups that fill writes. The file appears only when it is complete and fsynced, and
// must not exist yet. fill may keep temporary files in the directory scratch, which is next to the file. A call that
// was killed can be repeated: the next one removes its temporary files. The file is compressed as by [Save].
func CreateFile(name string, h Header, fill func(w *Writer, scratch string) error) error {
	scratch := name + ".connect.part"
	lock, err := lockScratch(scratch)
	if err != nil {
		return err
	}
	defer func() {
		_ = lock.Close() // first, because Windows cannot remove an open directory
		_ = os.RemoveAll(scratch)
	}()
	if _, err := os.Lstat(name); err == nil {
		return fmt.Errorf("%s already exists; refusing to overwrite it", name)
	}
	f, err := os.OpenFile(filepath.Join(scratch, "backup"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	var w *Writer
	out, err := newFileWriter(f, &h)
	if err == nil {
		w, err = NewWriter(out, h)
	}
	if err == nil {
		err = fill(w, scratch)
	}
	if err == nil {
		err = errors.Join(w.Close(), f.Sync())
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := (vfs.OS{}).Rename(f.Name(), name); err != nil {
		return err
	}
	return vfs.OS{}.SyncName(name)
}

// lockScratch creates and locks a temporary directory, and removes any files left by a killed process. Closing the result
// releases the lock.
func lockScratch(dir string) (*os.File, error) {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	if info, err := os.Lstat(dir); err == nil && !info.IsDir() { // never empty the target of a symbolic link
		return nil, fmt.Errorf("%s exists and is not a directory", dir)
	}
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if errors.Is(vfs.TryLock(lock), vfs.ErrLocked) { // other errors mean that the file system has no locks
		return nil, errors.Join(fmt.Errorf("%s is in use by another process that is writing this backup", dir), lock.Close())
	}
	leftovers, err := lock.Readdirnames(0)
	for _, name := range leftovers {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}
