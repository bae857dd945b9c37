//go:build unix && !linux

package rawio

import "syscall"

// Write writes to a non-blocking socket, and returns the number of bytes written. That is 0 after an error.
func Write(fd uintptr, b []byte) int {
	n, _ := syscall.Write(int(fd), b)
	return max(n, 0)
}
