package snap

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// File gives the raw bytes of a snapshot file for a transfer to another node. Read is for one
// goroutine, ReadAt for many.
type File struct {
	store    *Store
	entry    *entry // nil once closed
	file     *os.File
	manifest Manifest
}

var (
	_ io.ReadSeekCloser = (*File)(nil)
	_ io.ReaderAt       = (*File)(nil)
)

// OpenFile opens a snapshot for a transfer. The trailer is checked, the body is not: the receiver
// does that. The file stays in its place until Close, whatever is removed meanwhile.
// It returns [ErrNotFound], a [*DamageError] or an error of the operating system.
func (s *Store) OpenFile(group, index uint64) (*File, error) {
	e, err := s.pin(group, index)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(s.dir, e.id.name())
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("snap: open for transfer: %w", err), s.release(e))
	}
	m, err := readTrailer(f)
	if err == nil {
		err = checkIdentity(path, m, e.id)
	}
	if err != nil {
		err = unreadable(path, err)
		s.condemn(e, err)
		return nil, errors.Join(err, f.Close(), s.release(e))
	}
	return &File{store: s, entry: e, file: f, manifest: m}, nil
}

// Manifest returns the manifest of the bytes, Size of them.
func (f *File) Manifest() Manifest { return f.manifest }

// Read implements io.Reader from the first byte of the file, or from where Seek has gone. It returns a [*DamageError] for a
// part that the disk cannot read.
func (f *File) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	return n, f.judge(err)
}

// Seek implements io.Seeker, for a receiver that has a part of the file already.
func (f *File) Seek(offset int64, whence int) (int64, error) { return f.file.Seek(offset, whence) }

// ReadAt implements io.ReaderAt, and fails as Read does.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	return n, f.judge(err)
}

// judge has the store let go of a snapshot that cannot be read.
func (f *File) judge(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	err = unreadable(f.file.Name(), err)
	f.store.condemn(f.entry, err)
	return err
}

// Close releases the file, and removes it if it was pruned meanwhile. It is idempotent.
func (f *File) Close() error {
	if f.entry == nil {
		return nil
	}
	e := f.entry
	f.entry = nil
	return errors.Join(f.file.Close(), f.store.release(e))
}
