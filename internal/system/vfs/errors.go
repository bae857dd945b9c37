package vfs

import "errors"

// ErrLocked is returned by FS.Lock when the lock is held, by this process or another one. Nothing has changed;
// the caller reports which directory is in use and gives up.
var ErrLocked = errors.New("vfs: file is already locked")

// ErrNoSpace is matched by every error that a full disk or an exhausted quota causes. A write that
// fails with it may have written a part of its bytes; the file and all files beside it stay usable,
// so the caller may free space and try again.
var ErrNoSpace = errors.New("vfs: no space left")

// ErrNoHandles is matched by the error of opening a file when the process or the host has reached its limit of
// open files. Nothing has changed; the caller may try again later.
var ErrNoHandles = errors.New("vfs: out of file descriptors")

// classError wraps an error of the host, and also matches one of this package's errors.
type classError struct{ err, class error }

func (e *classError) Error() string        { return e.err.Error() }
func (e *classError) Unwrap() error        { return e.err }
func (e *classError) Is(target error) bool { return target == e.class }

// IsNoSpace reports whether an error of the host, from whichever package, is caused by a full disk or an exhausted quota.
func IsNoSpace(err error) bool { return isNoSpace(err) }

// mapError makes an error of the host match ErrNoSpace or ErrNoHandles where that applies.
func mapError(err error) error {
	switch {
	case err == nil:
		return nil
	case isNoSpace(err):
		return &classError{err: err, class: ErrNoSpace}
	case isNoHandles(err):
		return &classError{err: err, class: ErrNoHandles}
	}
	return err
}
