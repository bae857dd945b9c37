//go:build linux || darwin

package vfs

import (
	"os"
	"syscall"
)

// SpaceOf returns the space of the file system of a directory, and false if the file system does not tell it.
func SpaceOf(dir string) (Space, bool) {
	var system syscall.Statfs_t
	var file syscall.Stat_t
	if syscall.Statfs(dir, &system) != nil || syscall.Stat(dir, &file) != nil {
		return Space{}, false
	}
	free := system.Bavail
	if os.Geteuid() == 0 { // root may use the reserved blocks
		free = max(free, system.Bfree)
	}
	block := int64(system.Bsize)
	s := Space{Free: int64(free) * block, Total: int64(system.Blocks) * block, Device: uint64(file.Dev)}
	return s, s.Total > 0 && s.Free >= 0 // some FUSE and network file systems report zeros, or all ones
}

// OutOfInodes reports whether the file system of a directory can hold no more files, however many bytes are free.
func OutOfInodes(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Files > 0 && s.Ffree == 0 // without a limit, both are 0
}
