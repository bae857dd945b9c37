package vfs

import "syscall"

// blockBytes returns the unit of the block counts.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }
