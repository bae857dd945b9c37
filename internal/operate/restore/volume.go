package restore

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/vfs"
)

// The directory of the log may exist already, as a mount point or a link to another volume. No rename can replace that, so the
// log is copied into it. Meanwhile the log in temp keeps nodes from starting, and renaming that is the commit point.

// copyMark is a file in the directory of the log. It says that the other files there are an unfinished copy.
const copyMark = "restoring"

// logFiles returns the names in the directory of the log, except for lost+found and the mark.
func logFiles(dir string) (names []string, isMarked bool, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, "wal"))
	for _, e := range entries {
		if e.Name() == copyMark {
			isMarked = true
		} else if e.Name() != "lost+found" {
			names = append(names, e.Name())
		}
	}
	return names, isMarked, err
}

// isLogFree reports whether the directory of the log is empty, or has only the copy of an attempt that is unpublished.
func isLogFree(dir string, unpublished bool) bool {
	names, isMarked, err := logFiles(dir)
	return err == nil && (len(names) == 0 || isMarked && unpublished)
}

// discardCopy removes the files of an unfinished copy, and then the mark.
func discardCopy(dir string) error {
	names, isMarked, _ := logFiles(dir)
	if !isMarked {
		return nil
	}
	for _, name := range append(names, copyMark) {
		if err := os.Remove(filepath.Join(dir, "wal", name)); err != nil {
			return err
		}
		if err := (vfs.OS{}).SyncDir(filepath.Join(dir, "wal")); err != nil {
			return err
		}
	}
	return nil
}

// publishLog moves the log to its place, or copies it if its directory exists.
func publishLog(dir, temp string) error {
	disk, from, to := vfs.OS{}, filepath.Join(temp, "wal"), filepath.Join(dir, "wal")
	if _, err := os.Lstat(to); err != nil {
		if err := disk.Rename(from, to); err != nil {
			return err
		}
		return disk.SyncDir(dir)
	}
	names, _, err := logFiles(temp)
	if err != nil {
		return err
	}
	mark := filepath.Join(to, copyMark)
	if err := errors.Join(vfs.WriteFile(disk, mark, nil), disk.SyncDir(to)); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyFile(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	if err := disk.SyncDir(to); err != nil {
		return err
	}
	if err := disk.Rename(from, from+".copied"); err != nil {
		return err
	}
	if err := disk.SyncDir(temp); err != nil {
		return err
	}
	_ = os.Remove(mark) // without a log in temp it means nothing
	return nil
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	f, err := vfs.OS{}.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), source)
	return errors.Join(err, f.Sync(), f.Close())
}
