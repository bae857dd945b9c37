//go:build unix && !openbsd

package boltfile

import (
	"math"
	"syscall"
)

// addressLimit returns how many bytes of address space the process may have. Without a limit it is math.MaxInt64 or more.
func addressLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_AS, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur) // signed on some systems
}
