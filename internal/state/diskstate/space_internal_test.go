package diskstate

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestFailedFsyncIsNotRetried(t *testing.T) {
	for _, err := range []error{
		syscall.ENOSPC, // from fdatasync
		&fs.PathError{Op: "sync", Err: syscall.ENOSPC},
		&fs.PathError{Op: "write", Err: syscall.EIO},
	} {
		if isRetryable(err) {
			t.Errorf("isRetryable(%v) = true, want false", err)
		}
	}
}
