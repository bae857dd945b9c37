//go:build linux || darwin

package metrics

import (
	"syscall"

	"github.com/connectraft/connect/internal/operate/admin"
)

// DiskOf returns the size and the free space of the file system of a directory; -1 = unknown.
func DiskOf(dir string) admin.Disk {
	d := admin.Disk{Directory: dir, FreeBytes: -1, TotalBytes: -1}
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err == nil {
		d.FreeBytes = int64(s.Bavail) * int64(s.Bsize)
		d.TotalBytes = int64(s.Blocks) * int64(s.Bsize)
	}
	return d
}
