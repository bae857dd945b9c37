package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

func startWriting(f *os.File) {
	// An error can be ignored: the kernel writes the bytes later, and the next sync of the file reports any
	// problem.
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}
