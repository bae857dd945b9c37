//go:build unix

package backup_test

import (
	"context"
	"sync"
	"syscall"
	"testing"

	"github.com/connectraft/connect/node/backup"
)

// A child that the program has just forked has a copy of each descriptor until it calls exec. A duplicate stands in for that copy.
func TestFailedRestoreUnlocksDespiteACopyOfItsDescriptor(t *testing.T) {
	withCluster(t, func(c *cluster) {
		o, file := c.options(1), c.file(c.imported(&counter{7}))
		copies := 0
		copyDescriptor := func() {
			var want, got syscall.Stat_t
			c.ok(syscall.Stat(o.Dir, &want))
			for fd := 0; fd < 1024 && copies == 0; fd++ {
				if syscall.Fstat(fd, &got) == nil && got.Dev == want.Dev && got.Ino == want.Ino {
					copied, err := syscall.Dup(fd)
					c.ok(err)
					c.Cleanup(func() { _ = syscall.Close(copied) })
					copies++
				}
			}
		}
		canceled, cancel := context.WithCancel(c.ctx)
		cancel()

		c.wantError(backup.Restore(hookedContext{canceled, sync.OnceFunc(copyDescriptor)}, o, file), "canceled")
		if copies == 0 {
			c.Fatal("the directory was not open during the restore")
		}
		c.ok(backup.Restore(c.ctx, o, file))
	})
}
