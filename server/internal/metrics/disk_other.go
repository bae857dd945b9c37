//go:build !linux && !darwin

package metrics

import "github.com/connectraft/connect/internal/operate/admin"

// DiskOf returns -1 for the size and the free space: this system does not tell.
func DiskOf(dir string) admin.Disk {
	return admin.Disk{Directory: dir, FreeBytes: -1, TotalBytes: -1}
}
