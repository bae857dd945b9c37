//go:build unix

package situations

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
)

// slowRows throttles a follower, because a slow leader is reported only briefly before it transfers leadership.
func slowRows() []row {
	var unthrottle func()
	return []row{{situation: overview.MemberSlow, cause: func(d *drill) { unthrottle = throttle(d, d.Nodes[d.AwaitLeader().ID%3].PID()) },
		advice: "CPU scheduling delay", manualFix: func(*drill) { unthrottle() }}}
}

// throttle limits a process to 10 % of the time, like a container's CPU quota. The periods are far longer than those of a
// quota, so that the process is clearly slower than the others on a loaded machine too.
func throttle(d *drill, pid int) (unthrottle func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // the test fails anyway if the process is gone
			time.Sleep(450 * time.Millisecond)
			_ = syscall.Kill(pid, syscall.SIGCONT)
			time.Sleep(50 * time.Millisecond)
		}
	})
	unthrottle = func() {
		cancel()
		running.Wait()
	}
	d.t.Cleanup(unthrottle)
	return unthrottle
}
