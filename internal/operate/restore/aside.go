package restore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// walLock is the file that wal.Lock creates in a data directory.
var walLock = filepath.Join(datadir.WAL, "lock")

// keptDirs are emptied in place, because each may be a mount point or a link.
var keptDirs = []string{".", datadir.State, datadir.WAL}

// MoveAside moves the contents of a data directory into the new directory to, or into a new sibling
// if to is empty. It returns that directory, or "" if nothing was moved. It fails if a node runs.
// No node starts on dir afterward, until the caller has called [Write] or [Finish].
//
// Nothing is removed from dir before the destination has all of it durably, so an interrupted call
// can be repeated. Files are hard links where possible, and otherwise copies.
func MoveAside(dir, to string) (old string, err error) {
	unlock, hasLog, err := lockLogs(dir)
	defer unlock()
	if err != nil {
		return "", err
	}

	names, err := contents(dir)
	if err != nil {
		return "", err
	}
	if len(names) > 0 && !hasLog {
		return "", fmt.Errorf("%s has no subdirectory wal, so it may not be a data directory: "+
			"check the path, and create that subdirectory if it is one", dir)
	}
	if len(names) > 0 {
		if old, err = duplicate(dir, to, names); err != nil {
			return "", fmt.Errorf("%s is unchanged: %w; connect empty --to selects another destination", dir, err)
		}
	}

	// A staged WAL keeps nodes from starting on what remains.
	if err := (vfs.OS{}).MkdirAll(datadir.WALPath(filepath.Join(dir, datadir.Restoring))); err != nil {
		return old, err
	}

	unlock() // Windows removes no open file
	for _, name := range append(names, walLock) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return old, err
		}
	}
	return old, syncKeptDirs(dir)
}

// CheckStopped returns an error if a node runs on dir.
func CheckStopped(dir string) error {
	unlock, _, err := lockLogs(dir)
	unlock()
	return err
}

// lockLogs locks the WAL of dir, and those of a restore of all members into its subdirectories.
// The caller must call unlock even after an error, and may repeat that call.
func lockLogs(dir string) (unlock func(), hasLog bool, err error) {
	logs, _ := fs.Glob(os.DirFS(dir), "[0-9]*/"+datadir.WAL) // the pattern is valid
	if _, err := os.Lstat(datadir.WALPath(dir)); err == nil {
		logs = append(logs, datadir.WAL)
	}

	var locks []io.Closer
	unlock = func() {
		for _, lock := range locks {
			_ = lock.Close() // nothing was written
		}
		locks = nil
	}
	for _, log := range logs {
		lock, err := wal.Lock(nil, filepath.Join(dir, log))
		if errors.Is(err, wal.ErrLocked) {
			err = fmt.Errorf("a node is running on %s: stop it first", filepath.Join(dir, log, ".."))
		}
		if err != nil {
			return unlock, false, err
		}
		locks = append(locks, lock)
	}
	return unlock, len(logs) > 0, nil
}

// contents lists what MoveAside moves, relative to dir, and with the WAL last.
func contents(dir string) (names []string, _ error) {
	skipped := append([]string{filepath.FromSlash(datadir.Restoring), walLock}, keptDirs...)
	for _, parent := range keptDirs {
		entries, err := os.ReadDir(filepath.Join(dir, parent))
		if vfs.IgnoreMissing(err) != nil {
			return nil, err
		}
		for _, e := range entries {
			name := filepath.Join(parent, e.Name())
			if e.Name() != "lost+found" && !slices.Contains(skipped, name) {
				names = append(names, name)
			}
		}
	}
	return names, nil
}

// duplicate creates the destination of MoveAside with the named parts of dir. After an error it
// removes the destination.
func duplicate(dir, to string, names []string) (old string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if parent := filepath.Dir(dir); to == "" && isTemporary(parent) && !isTemporary(dir) {
		return "", fmt.Errorf("%s is in memory or part of a container, so the old data would be lost there", parent)
	}

	if to == "" {
		prefix := filepath.Base(dir) + ".old-" + time.Now().Format(time.DateOnly) + "-"
		to, err = os.MkdirTemp(filepath.Dir(dir), prefix)
	} else {
		err = os.Mkdir(to, 0o700)
	}
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(to))
		}
	}()

	if isInside(to, dir) {
		return "", fmt.Errorf("the destination %s is inside it", to)
	}
	for _, name := range names {
		if err := duplicateTree(filepath.Join(dir, name), filepath.Join(to, name)); err != nil {
			return "", err
		}
	}
	return to, errors.Join(syncKeptDirs(to), vfs.OS{}.SyncName(to))
}

// isInside reports whether path is below dir, or below one of its volumes.
func isInside(path, dir string) bool {
	path, _ = filepath.Abs(path)
	path, _ = filepath.EvalSymlinks(path)
	return slices.ContainsFunc(keptDirs, func(kept string) bool {
		parent, _ := filepath.EvalSymlinks(filepath.Join(dir, kept)) // Rel fails if it is missing
		relative, err := filepath.Rel(parent, path)
		return err == nil && filepath.IsLocal(relative)
	})
}

// duplicateTree duplicates a file, a link or a directory, and follows no link. The caller fsyncs
// the parent of to.
func duplicateTree(from, to string) error {
	info, err := os.Lstat(from)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700)); err != nil {
		return err
	}
	if target, err := os.Readlink(from); err == nil {
		return os.Symlink(target, to)
	}
	if !info.IsDir() {
		if err := os.Link(from, to); err == nil || !info.Mode().IsRegular() {
			return err
		}
		return copyFile(from, to)
	}

	entries, err := os.ReadDir(from)
	if err = errors.Join(err, os.Mkdir(to, 0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := duplicateTree(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return vfs.OS{}.SyncDir(to)
}

func syncKeptDirs(dir string) (err error) {
	for _, kept := range keptDirs {
		err = errors.Join(err, vfs.IgnoreMissing(vfs.OS{}.SyncDir(filepath.Join(dir, kept))))
	}
	return err
}
