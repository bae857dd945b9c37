package vfs

import (
	"syscall"
	"testing"
)

// These are the block sizes of virtiofs. The difference between Bfree and Bavail is reserved for the host's root.
func TestSpaceIsCountedLikeDf(t *testing.T) {
	got, ok := convertSpace(&syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 25}, 7)
	if want := (Space{Free: 25 * 4096, Total: 100 * 4096, Device: 7}); got != want || !ok {
		t.Errorf("space = %+v, %t, want %+v", got, ok, want)
	}
}
