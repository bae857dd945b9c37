package timeline

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/vfs"
)

// Prune removes the files that are not needed to restore oldest or any later time. It first verifies the full backup that it
// keeps, so an intact backup is never deleted in favor of a corrupted one.
func Prune(dir string, oldest time.Time) error {
	files, err := backup.ListAll(dir)
	if err != nil || len(files) == 0 {
		return err
	}
	if s, base := findBase(files[1:], oldest); s != nil { // nothing precedes the first file, so it need not be read
		return RemoveBefore(dir, files[1:][base].Number)
	}
	return nil
}

// RemoveBefore removes the files numbered below number. It removes full backups first, oldest first, so that a crash never leaves
// a full backup followed by a gap in the log.
func RemoveBefore(dir string, number uint64) error {
	files, err := backup.ListAll(dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f backup.File) bool { return f.Number >= number })
	for _, isFull := range []bool{true, false} {
		for _, f := range files {
			if f.IsFull != isFull {
				continue
			}
			if err := os.Remove(f.Path); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
		if err := (vfs.OS{}).SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
