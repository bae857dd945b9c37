package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// preallocate allocates space past the end (F_PREALLOCATE), then extends the file. On a volume that does not
// support the call it writes zeros.
func preallocate(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if size <= info.Size() {
		return nil
	}
	store := unix.Fstore_t{
		Flags:   unix.F_ALLOCATEALL,
		Posmode: unix.F_PEOFPOSMODE,
		Length:  size - info.Size(),
	}
	err = unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &store)
	if errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EINVAL) {
		return preallocateByWriting(f, size)
	}
	if err != nil {
		return &os.PathError{Op: "fcntl F_PREALLOCATE", Path: f.Name(), Err: err}
	}
	return f.Truncate(size)
}
