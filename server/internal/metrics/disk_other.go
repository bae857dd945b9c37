//go:build !linux && !darwin

package metrics

import "github.com/connectraft/connect/internal/operate/admin"

// DiskOf does not know the room on the file system.
func DiskOf(dir string) admin.Disk {
	return admin.Disk{Directory: dir, FreeBytes: -1, TotalBytes: -1}
}
