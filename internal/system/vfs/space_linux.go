package vfs

import "syscall"

// blockBytes returns the unit of the block counts. Bsize is only the preferred size of a transfer: 1 MiB on virtiofs.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(s.Frsize) }
