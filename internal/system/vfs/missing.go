package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// IgnoreMissing returns nil if err shows that a path does not exist, and otherwise err. After any other error, the path may exist.
func IgnoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

// IsIOError reports whether err comes from a failed operation on a file that may exist and be intact.
func IsIOError(err error) bool {
	_, ok := errors.AsType[*fs.PathError](IgnoreMissing(err))
	return ok && !errors.Is(err, syscall.EISDIR)
}

// AnyExists reports whether one of the paths exists.
func AnyExists(paths ...string) (bool, error) {
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil || IsIOError(err) {
			return err == nil, err
		}
	}
	return false, nil
}
