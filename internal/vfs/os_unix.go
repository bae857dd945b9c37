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

func unlockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// syncDir makes the names in a directory durable as far as its file system can. Some cannot sync a
// directory at all and answer EINVAL or EBADF, such as squashfs or the shared folders of VirtualBox: they
// keep their names in order by themselves, or nothing that a program does keeps them. Any other error, and
// every error of a file, stands.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = syncFull(d)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EBADF) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
