package clientport

import (
	"sync/atomic"
	"time"
)

// A process may stand still for a while: it is stopped, its machine is suspended, or others take all of the processor. What
// clients send meanwhile waits in their connections. When it is read at last they may have given it up, closed the connection,
// and sent it to another node. So for some time afterwards writes of a client that has left are not carried out. A read does no
// harm, and a client that has ended its side only may wait for the answer.

const (
	beatPeriod     = 100 * time.Millisecond
	stallMin       = 500 * time.Millisecond // without a beat
	stallAftermath = 10 * time.Second       // for which the server looks whether clients are there
)

// stallDetector notices that the process stood still. It goes by the clock that moves on while a machine is suspended.
type stallDetector struct {
	last  atomic.Int64 // in unix nanoseconds
	until atomic.Int64 // clients may have left
}

func (b *stallDetector) run(stop <-chan struct{}) {
	ticker := time.NewTicker(beatPeriod)
	defer ticker.Stop()
	for b.beat(time.Now()); ; b.beat(time.Now()) {
		select {
		case <-ticker.C:
		case <-stop:
			return
		}
	}
}

func (b *stallDetector) beat(now time.Time) {
	if b.missed(now) {
		b.until.Store(now.Add(stallAftermath).UnixNano())
	}
	b.last.Store(now.UnixNano())
}

func (b *stallDetector) missed(now time.Time) bool {
	last := b.last.Load()
	return last != 0 && now.UnixNano()-last > int64(stallMin)
}

// recentlyStalled reports whether the process stood still a short while ago. It may run before the next beat does.
func (b *stallDetector) recentlyStalled(now time.Time) bool {
	return now.UnixNano() < b.until.Load() || b.missed(now)
}

// RecentlyStalled reports whether the process stalled a short while ago.
func (p *Port) RecentlyStalled() bool { return p.stalls.recentlyStalled(time.Now()) }
