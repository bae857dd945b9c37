//go:build !unix

package transport

import "syscall"

// writeNow writes nothing on these systems, and leaves all bytes to the blocking write.
func writeNow(syscall.RawConn, []byte) int { return 0 }
