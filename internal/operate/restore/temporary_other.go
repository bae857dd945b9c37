//go:build !linux

package restore

// isTemporary returns false, because only Linux has containers.
func isTemporary(string) bool { return false }
