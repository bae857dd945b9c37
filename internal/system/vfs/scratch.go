package vfs

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// Scratch keeps a few small files in memory for a single user, such as the empty log that stands in for an unreadable one.
// Every directory exists, nothing is durable, and locks and access modes are not enforced. The zero value is empty.
type Scratch struct {
	mu    sync.Mutex
	files map[string]*scratchFile
}

func (s *Scratch) OpenFile(name string, flag int) (File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.files[name]; f != nil {
		if flag&os.O_EXCL != 0 {
			return nil, fs.ErrExist
		}
		return f, nil
	}
	if flag&os.O_CREATE == 0 {
		return nil, fs.ErrNotExist
	}
	if s.files == nil {
		s.files = make(map[string]*scratchFile)
	}
	s.files[name] = new(scratchFile)
	return s.files[name], nil
}

func (s *Scratch) Remove(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[name] == nil {
		return fs.ErrNotExist
	}
	delete(s.files, name)
	return nil
}

func (s *Scratch) Rename(oldName, newName string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[oldName]
	if f == nil {
		return fs.ErrNotExist
	}
	delete(s.files, oldName)
	s.files[newName] = f
	return nil
}

func (s *Scratch) List(dir string) (names []string, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.files {
		if filepath.Dir(name) == filepath.Clean(dir) {
			names = append(names, filepath.Base(name))
		}
	}
	slices.Sort(names)
	return names, nil
}

func (*Scratch) MkdirAll(string) error                 { return nil }
func (*Scratch) SyncDir(string) error                  { return nil }
func (s *Scratch) Lock(name string) (io.Closer, error) { return s.OpenFile(name, os.O_CREATE) }

type scratchFile struct {
	mu   sync.Mutex
	data []byte
}

func (f *scratchFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.NewReader(f.data).ReadAt(p, off)
}

func (f *scratchFile) WriteAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.growLocked(off + int64(len(p)))
	return copy(f.data[off:], p), nil
}

func (f *scratchFile) WriteVectorAt(parts [][]byte, off int64) (int, error) {
	return f.WriteAt(slices.Concat(parts...), off)
}

func (f *scratchFile) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.growLocked(size)
	f.data = f.data[:size]
	return nil
}

func (f *scratchFile) Preallocate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.growLocked(size)
	return nil
}

// growLocked appends zeros until the file has at least the given size.
func (f *scratchFile) growLocked(size int64) {
	if missing := size - int64(len(f.data)); missing > 0 {
		f.data = append(f.data, make([]byte, missing)...)
	}
}

func (f *scratchFile) Size() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(len(f.data)), nil
}

func (*scratchFile) SyncData() error { return nil }
func (*scratchFile) Sync() error     { return nil }
func (*scratchFile) Close() error    { return nil }
