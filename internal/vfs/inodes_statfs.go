//go:build linux || darwin

package vfs

import "syscall"

// OutOfInodes reports whether the file system of a directory can hold no more files, however many bytes are free.
func OutOfInodes(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Files > 0 && s.Ffree == 0 // without a limit, both are 0
}
