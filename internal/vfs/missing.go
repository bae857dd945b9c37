package vfs

import (
	"errors"
	"io/fs"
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
