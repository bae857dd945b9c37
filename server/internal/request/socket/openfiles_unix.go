//go:build linux || darwin

package socket

import (
	"math"
	"syscall"
)

// OpenFiles returns how many files this process may have open, or 0 when that is not known. Go's
// runtime has raised the soft limit to the hard one.
func OpenFiles() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
