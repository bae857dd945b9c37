package recovery

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// asideMark joins the old name of a renamed directory and the generation that has replaced it.
const asideMark = ".before-"

// IsAside reports whether a recovery has renamed a directory.
func IsAside(dir string) bool { return strings.Contains(filepath.Base(dir), asideMark) }

// AsideOf returns where a recovery has moved the data of a directory, "" if the directory has a log or was not moved.
func AsideOf(dir string) (to string) {
	dir = filepath.Clean(dir)
	absolute, err := filepath.Abs(dir)
	if err != nil || !isMissing(filepath.Join(dir, logDir)) {
		return ""
	}
	in := dir
	if isMissing(dir) {
		in = filepath.Dir(dir)
	}
	entries, err := os.ReadDir(in)
	if err != nil {
		return ""
	}
	for _, entry := range entries { // the last one is of the latest generation
		if strings.HasPrefix(entry.Name(), filepath.Base(absolute)+asideMark) {
			to = filepath.Join(in, entry.Name())
		}
	}
	return to
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// setAside renames a data directory. That fails for a mount point, and where the directory above is read-only. Then
// the data moves to a directory of the new name inside the old one.
func setAside(dir string, g generation.ID) (to string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	files := vfs.OS{}
	lock, err := wal.Lock(files, filepath.Join(dir, logDir))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	to = dir + asideMark + string(g)
	inside := filepath.Join(dir, filepath.Base(to))
	if isMissing(inside) && files.Rename(dir, to) == nil { // else an interrupted attempt may have moved a part
		return to, files.SyncName(to)
	}
	return inside, moveInto(dir, inside)
}

// moveInto moves the content of a data directory to a directory inside it. The log goes after the other data, so
// after a crash the directory still counts as a survivor, and a repetition moves the rest. The generation goes last, so that no
// node starts on that log in generation zero. After an error the parts are moved back.
func moveInto(dir, inside string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var parts []string
	last := []string{logDir}
	for _, entry := range entries {
		switch name := entry.Name(); {
		case name == generation.FileName:
			last = append(last, name)
		case name != logDir && name != "lost+found" && !IsAside(name):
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
		for name != logDir && !isMissing(to) { // a node that was started after a crash has made this part anew
			to += ".again"
		}
		moved[name] = to
		if err := files.Rename(filepath.Join(dir, name), to); err != nil {
			for _, name := range slices.Backward(parts[:i]) {
				err = errors.Join(err, files.Rename(moved[name], filepath.Join(dir, name)))
			}
			_ = os.Remove(inside) // fails, as it should, if the directory is not empty
			return err
		}
		if err := errors.Join(files.SyncDir(inside), files.SyncDir(dir)); err != nil {
			return err
		}
	}
	return nil
}
