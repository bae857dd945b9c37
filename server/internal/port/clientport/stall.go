package clientport

import (
	"sync/atomic"
	"time"
)

// While a process is suspended or starved of CPU, commands wait in its sockets. By the time they are read, the client may have
// timed out, closed the connection and retried on another node. For some time after a stall, package redis therefore rejects writes
// from clients that have closed their side. Reads are harmless and still served, because a half-closed client may want the
// response.

const (
	beatPeriod     = 100 * time.Millisecond
	stallMin       = 500 * time.Millisecond // minimum gap between samples that counts as a stall
	stallAftermath = 10 * time.Second       // how long a stall counts as recent
)

// stallDetector detects process stalls. It uses the wall clock, which keeps running while the machine is suspended.
type stallDetector struct {
	last  atomic.Int64 // time of the last sample, in Unix nanoseconds
	until atomic.Int64 // end of the stall window, in Unix nanoseconds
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

// recentlyStalled also detects a stall that ended after the last sample.
func (b *stallDetector) recentlyStalled(now time.Time) bool {
	return now.UnixNano() < b.until.Load() || b.missed(now)
}

// RecentlyStalled reports whether the process stalled within the last stallWindow.
func (p *Port) RecentlyStalled() bool { return p.stalls.recentlyStalled(time.Now()) }
