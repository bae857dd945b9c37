package restore

import "golang.org/x/sys/unix"

// isTemporary reports whether a directory is in memory, or in the layer of a container.
func isTemporary(dir string) bool {
	var s unix.Statfs_t
	return unix.Statfs(dir, &s) == nil && (s.Type == unix.TMPFS_MAGIC || s.Type == unix.OVERLAYFS_SUPER_MAGIC)
}
