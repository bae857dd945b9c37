package timeline

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/vfs"
)

// Prune removes the files that no moment from oldest on needs: those before the base of that moment. It verifies the base
// first, so a damaged whole backup never replaces an intact one.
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

// RemoveBefore removes the files with lower numbers. The whole backups go first, the oldest one first of all, so a crash
// never leaves one whose log has holes.
func RemoveBefore(dir string, number uint64) error {
	files, err := backup.ListAll(dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f backup.File) bool { return f.Number >= number })
	for _, isWhole := range []bool{true, false} {
		for _, f := range files {
			if f.IsWhole != isWhole {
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
