package snap

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// File reads the raw bytes of a snapshot file, to send them to another node. Read is for one goroutine; ReadAt
// may be called concurrently.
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

// OpenFile opens a snapshot for sending. It checks only the trailer; the receiver verifies the body. The file
// is not removed before Close. It returns [ErrNotFound], a [*CorruptionError] or an error of the operating system.
func (s *Store) OpenFile(group, index uint64) (*File, error) {
	e, err := s.pin(group, index)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(s.dir, e.id.name())
	f, err := s.openSnapshot(path)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("snap: open for transfer: %w", err), s.unpin(e))
	}
	m, err := readTrailer(f)
	if err == nil {
		err = checkIdentity(path, m, e.id)
	}
	if err != nil {
		err = readErrorToCorruption(path, err)
		s.markCorrupt(e, err)
		return nil, errors.Join(err, f.Close(), s.unpin(e))
	}
	return &File{store: s, entry: e, file: f, manifest: m}, nil
}

// Manifest returns the manifest of the file.
func (f *File) Manifest() Manifest { return f.manifest }

// Read implements io.Reader. It returns a [*CorruptionError] if the disk cannot read a part of the file.
func (f *File) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	return n, f.checkRead(err)
}

// Seek implements io.Seeker, so that an interrupted transfer can resume.
func (f *File) Seek(offset int64, whence int) (int64, error) { return f.file.Seek(offset, whence) }

// ReadAt implements io.ReaderAt, and fails as Read does.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	return n, f.checkRead(err)
}

// checkRead turns a read error of the disk into a *CorruptionError, and marks the snapshot as damaged.
func (f *File) checkRead(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	err = readErrorToCorruption(f.file.Name(), err)
	f.store.markCorrupt(f.entry, err)
	return err
}

// Close releases the file, and removes it if it was marked for removal meanwhile. It is idempotent.
func (f *File) Close() error {
	if f.entry == nil {
		return nil
	}
	e := f.entry
	f.entry = nil
	return errors.Join(f.file.Close(), f.store.unpin(e))
}
