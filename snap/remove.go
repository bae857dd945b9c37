package snap

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// RemoveBefore removes the snapshots of a group whose index is below index, including corrupt ones. A snapshot that is
// open is no longer listed, and is removed when its last Reader or File is closed.
func (s *Store) RemoveBefore(group, index uint64) error { return s.RemoveBeforeExcept(group, index) }

// RemoveBeforeExcept is RemoveBefore, but keeps the snapshots at the indexes in except.
func (s *Store) RemoveBeforeExcept(group, index uint64, except ...uint64) error {
	victims := s.entries(group, func(id identity) bool {
		return id.index < index && !slices.Contains(except, id.index)
	})
	if err := s.remove(victims); err != nil {
		return fmt.Errorf("snap: remove group %d before index %d: %w", group, index, err)
	}
	return nil
}

// RemoveGroup removes all snapshots of a group as [Store.RemoveBefore] does, and its partial files. It is not
// an error if the group has none.
func (s *Store) RemoveGroup(group uint64) error {
	s.RemovePartials(group, math.MaxUint64)
	victims := s.entries(group, func(identity) bool { return true })
	if err := s.remove(victims); err != nil {
		return fmt.Errorf("snap: remove group %d: %w", group, err)
	}
	return nil
}

// entries returns the entries of a group that want accepts and that are not marked for removal.
func (s *Store) entries(group uint64, want func(identity) bool) []*entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	var entries []*entry
	for id, e := range s.mu.entries[group] {
		if want(id) && !e.removeLater {
			entries = append(entries, e)
		}
	}
	return entries
}

// remove durably unlinks the files that are not pinned, and marks the others for removal.
func (s *Store) remove(victims []*entry) error {
	if len(victims) == 0 {
		return nil
	}
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	if s.isClosed() {
		return ErrClosed
	}
	return s.removeLocked(victims)
}

// removeLocked is remove for a caller that holds namesMu.
func (s *Store) removeLocked(victims []*entry) error {
	var errs []error
	for _, e := range victims {
		if !s.dropEntry(e) {
			continue
		}
		path := filepath.Join(s.dir, e.id.name())
		errs = append(errs, s.freer.Remove(path, func() error { return s.unlink(path) }))
	}
	return errors.Join(errs...)
}

// unlink durably removes a file of the store, if it exists.
func (s *Store) unlink(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.logger.Info("removed snapshot", "file", path)
	return syncDir(s.dir)
}

// dropEntry removes e from the index and reports true if its file may be unlinked now. It marks a pinned entry
// for removal, and ignores one that a newer file has replaced.
func (s *Store) dropEntry(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.entries[e.id.group][e.id] != e {
		return false
	}
	if e.pins > 0 {
		e.removeLater = true
		return false
	}
	delete(s.mu.entries[e.id.group], e.id)
	if len(s.mu.entries[e.id.group]) == 0 {
		delete(s.mu.entries, e.id.group)
	}
	return true
}

// pin finds a snapshot and prevents its removal until unpin. If two snapshots have the same index, it picks the
// higher term; only one of them can be committed.
func (s *Store) pin(group, index uint64) (*entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return nil, ErrClosed
	}
	var found *entry
	for id, e := range s.mu.entries[group] {
		if id.index == index && !e.removeLater &&
			(found == nil || newer(id, found.id) < 0) {
			found = e
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%w: group %d, index %d", ErrNotFound, group, index)
	}
	if found.damage != nil {
		return nil, found.damage
	}
	found.pins++
	return found, nil
}

// unpin undoes pin. The last unpin removes a file that is marked for removal, even if the store is closed.
func (s *Store) unpin(e *entry) error {
	s.mu.Lock()
	e.pins--
	last := e.removeLater && e.pins == 0
	s.mu.Unlock()
	if !last {
		return nil
	}
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	return s.removeLocked([]*entry{e})
}

// markCorrupt stops listing a file if err is a *CorruptionError.
func (s *Store) markCorrupt(e *entry, err error) {
	damage, ok := errors.AsType[*CorruptionError](err)
	if !ok {
		return
	}
	s.mu.Lock()
	first := e.damage == nil
	e.damage = damage
	s.mu.Unlock()
	if first {
		s.logger.Warn("snapshot is corrupt", "file", damage.File, "error", damage)
	}
}
