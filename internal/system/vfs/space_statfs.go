//go:build linux || darwin

package vfs

import "syscall"

// SpaceOf returns the space of the file system of a directory, and false if the file system does not tell it. Removed files that are
// queued in a [Freer] count as free.
func SpaceOf(dir string) (Space, bool) {
	var system syscall.Statfs_t
	var file syscall.Stat_t
	if syscall.Statfs(dir, &system) != nil || syscall.Stat(dir, &file) != nil {
		return Space{}, false
	}

	s, ok := convertSpace(&system, uint64(file.Dev))
	s.Free += queuedBytes(s.Device).Load()
	return s, ok
}

// convertSpace counts free blocks as df does. It omits the reserved ones even for root, which cannot use them in a user namespace
// or on btrfs.
func convertSpace(system *syscall.Statfs_t, device uint64) (Space, bool) {
	block := blockBytes(system)
	s := Space{Free: int64(system.Bavail) * block, Total: int64(system.Blocks) * block, Device: device}
	return s, s.Total > 0 && s.Free >= 0 // some FUSE and network file systems report zeros, or all ones
}

// OutOfInodes reports whether the file system of a directory can hold no more files, however many bytes are free.
func OutOfInodes(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Files > 0 && s.Ffree == 0 // without a limit, both are 0
}
