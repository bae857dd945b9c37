//go:build unix

package vfs

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func isNoHandles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// retryInUse calls operation once: other handles of a file do not prevent it.
func retryInUse(operation func() error) error { return operation() }

func rename(oldName, newName string) error { return os.Rename(oldName, newName) }

func lockFile(f *os.File) error {
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, unix.EWOULDBLOCK):
			return ErrLocked
		case !errors.Is(err, unix.EINTR):
			return err
		}
	}
}

// lockDir locks the directory of a lock file. Without that, deleting the file as "stale" would let a second process in.
// It returns nil if the file system cannot lock directories, as on NFS.
func lockDir(name string) (*os.File, error) {
	dir, err := os.Open(name)
	if err != nil {
		return nil, mapError(err)
	}
	if err = lockFile(dir); err == nil {
		return dir, nil
	}
	if !errors.Is(err, ErrLocked) {
		err = nil
	}
	return nil, errors.Join(err, dir.Close())
}

// ownerOf returns the id of the user who owns a file.
func ownerOf(info os.FileInfo) (user int, ok bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(s.Uid), true
}

// Unlock releases the advisory lock of an open file, also for the copies of its descriptor.
func Unlock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// syncDir makes the names in a directory durable, if its file system supports that. Some, such as squashfs and
// VirtualBox's shared folders, return EINVAL or EBADF. Those two errors are ignored, because a program can do
// nothing more there. They are not ignored for files.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = Flush(d.Sync)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EBADF) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
