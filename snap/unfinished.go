package snap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// A partial file that has not grown for partialAgeMax is removed at a start, because the cluster has newer
// snapshots by then.
const partialAgeMax = 24 * time.Hour

// RemoveUnfinished removes the temporary files and the outdated partial files that Open has found. The caller must
// ensure that no other process is writing them, and must call it before writing to the store.
func (s *Store) RemoveUnfinished() error {
	for _, name := range s.partials.names() {
		if path := filepath.Join(s.dir, name); s.isOutdated(path, name) {
			s.partials.forget(name)
			s.unfinished = append(s.unfinished, path)
		}
	}
	for _, path := range s.unfinished {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("snap: remove unfinished snapshot: %w", err)
		}
		s.logger.Info("removed unfinished snapshot", "file", path)
	}
	s.unfinished = nil
	if err := syncDir(s.dir); err != nil { // one sync covers all removals
		return fmt.Errorf("snap: remove unfinished snapshots: %w", err)
	}
	return nil
}

// isOutdated reports whether a partial file is older than partialAgeMax, or is not newer than a snapshot of its
// group.
func (s *Store) isOutdated(path, name string) bool {
	info, err := os.Stat(path)
	if err != nil || time.Since(info.ModTime()) > partialAgeMax {
		return true
	}
	id, _ := parsePartialName(name)
	list := s.List(id.group)
	return len(list) > 0 && list[0].Index >= id.index
}
