package vfs

import (
	"errors"
	"os"
	"path/filepath"
)

// ReplaceFile gives a file its content durably. After a crash it has either the old content or the new one. The content is
// written to the name with the suffix ".new" first.
func ReplaceFile(files FS, name string, content []byte) error {
	temp := name + ".new"
	err := WriteFile(files, temp, content)
	if err == nil {
		err = files.Rename(temp, name)
	}
	if err != nil {
		_ = files.Remove(temp) // it may not exist, and the next call overwrites it
		return err
	}
	return files.SyncDir(filepath.Dir(name))
}

// WriteFile creates or overwrites a file and syncs it, but not its directory.
func WriteFile(files FS, name string, content []byte) error {
	f, err := files.OpenFile(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	if err = f.Truncate(0); err == nil {
		_, err = f.WriteAt(content, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
