package snap

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Windows cannot rename a file over one that is open, but it can rename the open file if every handle allows that. So a snapshot is
// replaced there in two steps: the old file gets replacedSuffix, and the new file takes its name. After a crash between them, Open
// reverts the first step. Other systems use one atomic rename.
const replacedSuffix = ".replacing"

// openSnapshot opens a snapshot for reading, without preventing its replacement.
func (s *Store) openSnapshot(path string) (*os.File, error) {
	if runtime.GOOS != "windows" {
		return os.Open(path)
	}

	s.namesMu.Lock() // the name does not exist between the two steps
	defer s.namesMu.Unlock()
	return os.OpenInRoot(s.dir, filepath.Base(path)) // unlike os.Open, it sets FILE_SHARE_DELETE
}

// replace renames temp to the final name of a snapshot, which may exist and be open. The caller holds namesMu.
func (s *Store) replace(temp string, id identity) error {
	files, path := vfs.OS{}, filepath.Join(s.dir, id.name())
	old := path + replacedSuffix
	if runtime.GOOS != "windows" || files.Rename(path, old) != nil {
		return files.Rename(temp, path)
	}
	if err := files.Rename(temp, path); err != nil {
		return errors.Join(err, files.Rename(old, path))
	}

	// An open file may keep its name after its removal, so it needs a unique one.
	if unique, err := s.tempName(id); err == nil && files.Rename(old, unique) == nil {
		_ = os.Remove(unique) // may fail for a mapped file, which the next start removes
	}
	return nil
}

// discoverReplaced handles the old file that an interrupted replacement of the snapshot name has left.
func (s *Store) discoverReplaced(name string) error {
	path := filepath.Join(s.dir, name)
	if exists, err := vfs.AnyExists(path); exists || err != nil {
		s.unfinished = append(s.unfinished, path+replacedSuffix)
		return err
	}

	if err := (vfs.OS{}).Rename(path+replacedSuffix, path); err != nil {
		return err
	}
	return s.discover(name)
}
