package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

func syncData(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		switch {
		case err == nil:
			return nil
		case errors.Is(err, unix.EBADF): // Fd of a closed file is -1.
			return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: fs.ErrClosed}
		case !errors.Is(err, unix.EINTR):
			return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}

func preallocate(f *os.File, size int64) error {
	for size > 0 {
		err := unix.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return preallocateByWriting(f, size)
		case !errors.Is(err, unix.EINTR):
			return &fs.PathError{Op: "fallocate", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// overwriteInPlace turns off copy-on-write for an empty file on btrfs. With copy-on-write, even preallocated
// space cannot be overwritten on a full disk. btrfs then keeps no checksums for the file, but the log has its
// own. If btrfs refuses, the file stays copy-on-write.
func overwriteInPlace(f *os.File) {
	var system unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &system); err != nil || uint32(system.Type) != unix.BTRFS_SUPER_MAGIC {
		return
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil && flags&noCopyOnWrite == 0 {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
}

// noCopyOnWrite is FS_NOCOW_FL, which chattr calls C.
const noCopyOnWrite = 0x0080_0000

func startWriting(f *os.File) {
	// An error can be ignored: the kernel writes the bytes later, and the next sync of the file reports any
	// problem.
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}

// WriteBack waits for the bytes of f that are being written to the disk, and starts writing the others. A bulk writer that calls it
// regularly keeps the disk's queue short. It makes nothing durable.
//
// Waiting consumes write errors, so a later fsync of f may miss them. Since Linux 4.13 other descriptors still report them. Earlier
// kernels store EIO and ENOSPC only once for the file, so WriteBack returns those two. It ignores others, because a sandbox may reject
// the call.
func WriteBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, unix.EIO) || errors.Is(err, unix.ENOSPC) {
		return &fs.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
	}
	return nil
}
