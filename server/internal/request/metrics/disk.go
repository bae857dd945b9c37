package metrics

import (
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/vfs"
)

// DiskOf returns the total and free space of the file system that contains dir, or -1 for both if they are unknown.
func DiskOf(dir string) admin.Disk {
	if s, ok := vfs.SpaceOf(dir); ok {
		return admin.Disk{Directory: dir, FreeBytes: s.Free, TotalBytes: s.Total}
	}
	return admin.Disk{Directory: dir, FreeBytes: -1, TotalBytes: -1}
}
