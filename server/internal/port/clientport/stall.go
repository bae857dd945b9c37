package clientport

import (
	"sync/atomic"
	"time"
)

// A process may stall: it is stopped, its machine is suspended, or it gets no processor time. Meanwhile the commands of
// clients wait in their sockets. By the time they are read, a client may have given up, closed the connection and sent
// its command to another node. So for some time after a stall, package redis refuses the writes of a client that has
// closed its side. It still answers reads: they are harmless, and a client that has half-closed may want the answer.

const (
	beatPeriod     = 100 * time.Millisecond
	stallMin       = 500 * time.Millisecond // without a beat is a stall
	stallAftermath = 10 * time.Second       // for which a stall counts as recent
)

// stallDetector notices that the process stalled. It uses the wall clock, which keeps running while the machine is
// suspended.
type stallDetector struct {
	last  atomic.Int64 // the last beat, in unix nanoseconds
	until atomic.Int64 // the end of the aftermath, in unix nanoseconds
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

// recentlyStalled also notices a stall that has just ended, before the next beat has run.
func (b *stallDetector) recentlyStalled(now time.Time) bool {
	return now.UnixNano() < b.until.Load() || b.missed(now)
}

// RecentlyStalled reports whether the process stalled a short while ago.
func (p *Port) RecentlyStalled() bool { return p.stalls.recentlyStalled(time.Now()) }
