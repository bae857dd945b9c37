package node

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// loopTimer is a timer that sets a flag and wakes an event loop. It replaces a timer channel, which every blocking select would
// have to register with the runtime.
type loopTimer struct {
	*time.Timer
	fired atomic.Bool
}

// newLoopTimer returns a stopped timer that signals wake.
func newLoopTimer(wake chan struct{}) *loopTimer {
	t := new(loopTimer)
	t.Timer = time.AfterFunc(time.Hour, func() {
		t.fired.Store(true)
		async.Signal(wake)
	})
	t.Stop()
	return t
}
