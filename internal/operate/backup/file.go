package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/vfs"
)

// ReadFile calls visit for each group of a backup file, and verifies the file to its end.
func ReadFile(name string, visit func(*Group, *Reader) error) (*Reader, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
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
// must not exist yet. fill may keep temporary files in the directory scratch, which is next to the file.
func CreateFile(name string, h Header, fill func(w *Writer, scratch string) error) error {
	if _, err := os.Lstat(name); err == nil {
		return fmt.Errorf("%s already exists; refusing to overwrite it", name)
	}
	scratch := name + ".part"
	if err := os.Mkdir(scratch, 0o700); errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s already exists; remove it unless another process is writing this backup", scratch)
	} else if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	f, err := os.OpenFile(filepath.Join(scratch, "backup"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	w, err := NewWriter(f, h)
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
