package restore

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// The WAL directory may already exist as a mount point or a symlink to another volume. A rename cannot replace it, so the WAL is
// copied into it. During the copy, the WAL in temp prevents nodes from starting; renaming it is the commit point.

// copyMarker names the file that marks the contents of the WAL directory as an unfinished copy.
const copyMarker = "restoring"

// logFiles lists the WAL directory, excluding lost+found and the marker.
func logFiles(dir string) (names []string, isMarked bool, err error) {
	entries, err := os.ReadDir(datadir.WALPath(dir))
	for _, e := range entries {
		if e.Name() == copyMarker {
			isMarked = true
		} else if e.Name() != "lost+found" {
			names = append(names, e.Name())
		}
	}
	return names, isMarked, err
}

// isLogFree reports whether the WAL directory is empty, or contains only a copy from an uncommitted restore.
func isLogFree(dir string, unpublished bool) bool {
	names, isMarked, err := logFiles(dir)
	return err == nil && (len(names) == 0 || isMarked && unpublished)
}

// discardCopy removes the files of an unfinished copy, and then the marker.
func discardCopy(dir string) error {
	names, isMarked, _ := logFiles(dir)
	if !isMarked {
		return nil
	}
	for _, name := range append(names, copyMarker) {
		if err := os.Remove(filepath.Join(dir, datadir.WAL, name)); err != nil {
			return err
		}
		if err := (vfs.OS{}).SyncDir(datadir.WALPath(dir)); err != nil {
			return err
		}
	}
	return nil
}

// publishLog moves the WAL into place, or copies it if the target directory exists.
func publishLog(dir, temp string) error {
	disk, from, to := vfs.OS{}, datadir.WALPath(temp), datadir.WALPath(dir)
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
	marker := filepath.Join(to, copyMarker)
	if err := errors.Join(vfs.WriteFile(disk, marker, nil), disk.SyncDir(to)); err != nil {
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
	_ = os.Remove(marker) // the marker is ignored once temp contains no WAL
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
