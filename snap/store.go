package snap

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Options configures a [Store]. The zero value is ready to use.
type Options struct {
	// Logger logs corrupt and removed files. Nil disables logging.
	Logger *slog.Logger
}

// Store is a directory of snapshots. Only one Store of one process may use a directory.
//
// All methods may be called concurrently. Each Writer, Reader and File is used by one goroutine at a time.
type Store struct {
	access[*privateStore] //lint:ignore U1000 used by private.Of

	dir    string
	logger *slog.Logger

	// namesMu is held across every rename and unlink in dir and the matching change of the index, so that
	// directory and index agree. It is locked before mu.
	namesMu sync.Mutex
	// freer frees the blocks of removed snapshots. It is guarded by namesMu.
	freer *vfs.Freer

	// unfinished are the paths of the temporary files that Open has found.
	unfinished []string
	partials   partials

	// mu guards the index and is never held across I/O.
	mu struct {
		sync.Mutex
		entries map[uint64]map[identity]*entry // by group
		temps   uint64                         // number of temporary names given out
		closed  bool
	}
}

// entry is a file under its final name. Its fields are guarded by Store.mu.
type entry struct {
	id          identity
	manifest    Manifest         // may be zero if Open found the damage
	damage      *CorruptionError // nil unless the file is known to be damaged
	pins        int              // open Readers and Files, which delay the removal
	removeLater bool             // marked for removal at the last unpin; no longer listed
	// isJustReceived is set from the verification of a transfer until the first load.
	isJustReceived bool
}

// Open opens the store in dir and creates the directory if it does not exist. It reads the trailer of every snapshot,
// but no bodies. A file with a corrupt trailer is logged and left on disk. List omits it, and Load returns a
// [*CorruptionError].
func Open(dir string, o Options) (*Store, error) {
	logger := cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Store{dir: dir, logger: logger, freer: vfs.NewFreer()}
	s.mu.entries = make(map[uint64]map[identity]*entry)
	s.partials.files = make(map[string]*partial)
	if err := (vfs.OS{}).MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("snap: open store: %w", err)
	}
	files, err := os.ReadDir(dir)
	if err == nil && len(files) > 0 {
		err = syncDir(dir) // a process may have been killed in publish, after the rename
	}
	if err != nil {
		return nil, fmt.Errorf("snap: open store: %w", err)
	}
	for _, file := range files {
		if err := s.discover(file.Name()); err != nil {
			return nil, fmt.Errorf("snap: open store: %w", err)
		}
	}
	return s, nil
}

// discover adds one file of the directory to the store: a temporary file, a partial file or a snapshot. It
// ignores other names.
func (s *Store) discover(name string) error {
	path := filepath.Join(s.dir, name)
	if strings.HasSuffix(name, tempSuffix) {
		s.unfinished = append(s.unfinished, path)
		return nil
	}
	if original, ok := strings.CutSuffix(name, replacedSuffix); ok {
		return s.discoverReplaced(original)
	}
	if id, ok := parsePartialName(name); ok {
		s.partials.discover(name, id)
		return nil
	}
	id, ok := parseName(name)
	if !ok {
		return nil
	}
	e := &entry{id: id}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	e.manifest, err = readTrailer(f)
	if err == nil {
		err = checkIdentity(path, e.manifest, id)
	}
	if damage, ok := errors.AsType[*CorruptionError](err); ok {
		s.logger.Warn("snapshot is corrupt", "file", path, "error", damage)
		e.damage, err = damage, nil
	}
	if err != nil {
		// One bad sector in an old snapshot must not keep the store from opening.
		s.logger.Warn("snapshot cannot be read", "file", path, "error", err)
		e.damage = &CorruptionError{File: path, Offset: -1, What: "trailer",
			Expected: "a readable file", Found: err.Error()}
	}
	s.putLocked(e)
	return nil
}

// checkIdentity checks that the trailer of a file matches its name.
func checkIdentity(path string, m Manifest, id identity) error {
	if m.identity() == id {
		return nil
	}
	return &CorruptionError{File: path, Offset: -1, What: "group, index and term in the file name",
		Expected: id.name(), Found: m.identity().name()}
}

// List returns the snapshots of a group, the newest first. It reports the trailers and does not verify the
// bodies. Files that are known to be corrupt are left out.
func (s *Store) List(group uint64) []Manifest {
	s.mu.Lock()
	defer s.mu.Unlock()
	manifests := make([]Manifest, 0, len(s.mu.entries[group]))
	for _, e := range s.mu.entries[group] {
		if e.damage == nil && !e.removeLater {
			manifests = append(manifests, e.manifest)
		}
	}
	slices.SortFunc(manifests, func(a, b Manifest) int { return newer(a.identity(), b.identity()) })
	return manifests
}

// Groups returns the groups that have a file in the store, corrupt ones included, in order.
func (s *Store) Groups() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var groups []uint64
	for group, entries := range s.mu.entries {
		for _, e := range entries {
			if !e.removeLater {
				groups = append(groups, group)
				break
			}
		}
	}
	slices.Sort(groups)
	return groups
}

// Close closes the store. Open Readers and Files stay usable, and closing them still removes a file that is
// marked for removal. Open Writers can only be aborted. Close is idempotent.
func (s *Store) Close() error {
	s.namesMu.Lock() // waits for a rename or unlink under way
	defer s.namesMu.Unlock()
	s.freer.Close()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	return nil
}

// putLocked adds an entry to the index, replacing one with the same identity. Open calls it without the lock,
// before the store is shared.
func (s *Store) putLocked(e *entry) {
	entries := s.mu.entries[e.id.group]
	if entries == nil {
		entries = make(map[identity]*entry)
		s.mu.entries[e.id.group] = entries
	}
	entries[e.id] = e
}

// tempName returns the path of a new temporary file, different from all others of this store.
func (s *Store) tempName(id identity) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return "", ErrClosed
	}
	s.mu.temps++
	name := fmt.Sprintf("%s.%d%s", id.name(), s.mu.temps, tempSuffix)
	return filepath.Join(s.dir, name), nil
}

// publish renames a complete, fsynced file to its final name, adds it to the store and fsyncs the directory. It
// replaces any snapshot with the same group, index and term.
func (s *Store) publish(temp string, e *entry) error {
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	if s.isClosed() {
		return ErrClosed
	}
	id := e.id
	if err := s.replace(temp, id); err != nil {
		return &WriteError{Op: "rename", File: temp, Err: err}
	}
	s.mu.Lock()
	s.putLocked(e)
	s.mu.Unlock()
	// If this fails, the file is complete and listed, but a crash may lose it. So the caller gets an error.
	if err := syncDir(s.dir); err != nil {
		return &WriteError{Op: "sync", File: s.dir, Err: err}
	}
	s.RemovePartials(id.group, id.index)
	return nil
}

func (s *Store) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.closed
}

// syncDir makes the names of a directory durable.
func syncDir(dir string) error { return vfs.OS{}.SyncDir(dir) }
