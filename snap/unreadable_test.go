package snap

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// An unreadable snapshot counts as corrupt. If it stayed listed, it would be sent to peers and used for restores. The test
// causes read errors by replacing the file with a directory.
func TestUnreadableSnapshotIsCorrupt(t *testing.T) {
	for name, read := range map[string]func(*Store, *os.File) error{
		"load": func(s *Store, _ *os.File) error {
			_, err := s.Load(1, 5)
			return err
		},
		"open": func(s *Store, _ *os.File) error {
			_, err := s.OpenFile(1, 5)
			return err
		},
		"transfer": func(s *Store, unreadable *os.File) error {
			e, err := s.pin(1, 5)
			if err != nil {
				return err
			}
			f := &File{store: s, entry: e, file: unreadable}
			_, err = io.Copy(io.Discard, f)
			return errors.Join(err, f.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, err := Open(dir, Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			w, err := s.Create(Meta{Group: 1, Index: 5, Term: 2})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.Commit(); err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(dir, identity{1, 5, 2}.name())
			if err := errors.Join(os.Remove(path), os.Mkdir(path, 0o700)); err != nil {
				t.Fatal(err)
			}
			unreadable, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			defer unreadable.Close()
			err = read(s, unreadable)
			if _, ok := errors.AsType[*CorruptionError](err); !ok {
				t.Errorf("got %v, want a *CorruptionError", err)
			}
			if list := s.List(1); len(list) != 0 {
				t.Errorf("still listed: %+v", list)
			}
		})
	}
}
