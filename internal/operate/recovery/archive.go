package recovery

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// archiveInfix separates an archived directory's original name from the generation that replaced it.
const archiveInfix = ".before-"

// IsArchived reports whether dir was archived by a recovery.
func IsArchived(dir string) bool { return strings.Contains(filepath.Base(dir), archiveInfix) }

// ArchivePath returns the path to which a recovery archived dir, or "" if dir contains a WAL or was not archived.
func ArchivePath(dir string) (to string) {
	dir = filepath.Clean(dir)
	absolute, err := filepath.Abs(dir)
	if err != nil || !isMissing(datadir.WALPath(dir)) {
		return ""
	}
	parent := dir
	if isMissing(dir) {
		parent = filepath.Dir(dir)
	}
	entries, err := os.ReadDir(parent)
	if err != nil {
		return ""
	}
	for _, entry := range entries { // the latest generation sorts last
		if strings.HasPrefix(entry.Name(), filepath.Base(absolute)+archiveInfix) {
			to = filepath.Join(parent, entry.Name())
		}
	}
	return to
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isMountPoint reports whether a directory that is not empty is a mount point. Unlike a comparison of device numbers, rmdir also
// detects a bind mount. It must not be tried on a link, which Windows would remove.
func isMountPoint(dir string) bool {
	return !isLink(dir) && errors.Is(syscall.Rmdir(dir), syscall.EBUSY)
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// archive renames a data directory. If it is a symbolic link or a mount point, or its parent is read-only, the data is moved
// into a subdirectory with the new name.
//
// It rejects a directory whose WAL is a mount point. A rename would take the mount along, and the next boot would bring the old WAL
// back. A link to the WAL stays in the renamed directory, where it does no harm.
func archive(dir string, g generation.ID) (to string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	files := vfs.OS{}
	lock, err := wal.Lock(files, datadir.WALPath(dir))
	if err != nil {
		return "", err
	}
	if runtime.GOOS == "windows" {
		// Windows does not rename a directory that contains an open file. That also protects the WAL of a node that starts now.
		_ = lock.Close() // nothing was written
	} else {
		defer func() { err = errors.Join(err, lock.Close()) }()
	}
	if isMountPoint(datadir.WALPath(dir)) { // it contains at least the lock file
		return "", errors.New("its WAL is a mount point (see \"Empty a data directory\" in docs/deploy.md)")
	}

	to = dir + archiveInfix + string(g)
	inside := filepath.Join(dir, filepath.Base(to))
	// If inside exists, resume the interrupted move. If to is a file, Windows would replace it.
	mayRename := isMissing(inside) && isMissing(to) && !isLink(dir) && !isMountPoint(dir)
	if mayRename && files.Rename(dir, to) == nil {
		return to, files.SyncName(to)
	}
	return inside, moveInto(dir, inside)
}

// moveInto moves the contents of a data directory into a subdirectory. The WAL is moved after the other data, so after a crash
// the directory still counts as a survivor and a retry moves the rest. The generation file is moved last, so that no node starts
// on that WAL in generation zero. An error rolls back the moves.
func moveInto(dir, inside string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var parts []string
	last := []string{datadir.WAL}
	for _, entry := range entries {
		switch name := entry.Name(); {
		case name == generation.FileName:
			last = append(last, name)
		case name != datadir.WAL && name != "lost+found" && !IsArchived(name):
			parts = append(parts, name)
		}
	}
	parts = append(parts, last...)
	files := vfs.OS{}
	if err := files.MkdirAll(inside); err != nil {
		return err
	}
	moved := map[string]string{}
	for i, name := range parts {
		to := filepath.Join(inside, name)
		for name != datadir.WAL && !isMissing(to) { // recreated by a node that was started after a crash
			to += ".again"
		}
		moved[name] = to
		if err := files.Rename(filepath.Join(dir, name), to); err != nil {
			for _, name := range slices.Backward(parts[:i]) {
				err = errors.Join(err, files.Rename(moved[name], filepath.Join(dir, name)))
			}
			_ = os.Remove(inside) // removes the directory only if it is empty
			return err
		}
		if err := errors.Join(files.SyncDir(inside), files.SyncDir(dir)); err != nil {
			return err
		}
	}
	return nil
}
