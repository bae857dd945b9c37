//go:build !linux && !darwin

package socket

// OpenFiles returns 0: the limit is not known.
func OpenFiles() int { return 0 }
