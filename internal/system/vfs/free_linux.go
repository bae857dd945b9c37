package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// A file is freed in steps only while the free space is at least freeSpaceMin plus freeSpaceFactor times the size of that file and
// of the queued ones. With less, the node may be waiting for that space.
const (
	freeSpaceMin    = 1 << 30
	freeSpaceFactor = 4
)

// isFreeable returns the size of a file, and reports whether it should be truncated by one step. That requires that f is the only way
// to reach the file. The check misses a client of an NFS export, and a program that holds only an O_PATH descriptor. Such a reader may
// find the file shortened.
func isFreeable(f *os.File) (size int64, ok bool) {
	var file unix.Stat_t
	var system unix.Statfs_t
	if unix.Fstat(int(f.Fd()), &file) != nil || unix.Fstatfs(int(f.Fd()), &system) != nil {
		return 0, false
	}

	// On other file systems, such as NFS and overlayfs, the link count and the lease may miss a user on another host or layer.
	isLocal := system.Type == unix.EXT4_SUPER_MAGIC || system.Type == unix.XFS_SUPER_MAGIC
	pendingBytes := file.Size + queuedBytes(uint64(file.Dev)).Load()
	hasSpace := int64(system.Bavail)*int64(system.Frsize) >= freeSpaceMin+freeSpaceFactor*pendingBytes
	if !isLocal || !hasSpace || file.Nlink > 0 || file.Size <= freeStepBytes {
		return 0, false
	}

	// The kernel denies a write lease while anyone else has the file open or mapped, such as an operator's cp.
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return file.Size, err == nil
}
