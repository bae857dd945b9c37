//go:build unix

package transport

import (
	"syscall"

	"github.com/connectraft/connect/internal/system/rawio"
)

// writeNow writes as much of p as the kernel accepts without blocking, and returns that count. The next
// blocking write reports any error.
func writeNow(c syscall.RawConn, p []byte) (n int) {
	_ = c.Write(func(fd uintptr) bool {
		n = rawio.Write(fd, p)
		return true
	})
	return n
}
