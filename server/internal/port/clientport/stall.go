package clientport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// While a process is suspended or starved of CPU, commands wait in its sockets. By the time they are read, the client may have
// timed out, closed the connection and retried on another node. For some time after a stall, package redis therefore rejects writes
// from clients that have closed their side. Reads are harmless and still served, because a half-closed client may want the
// response.

const (
	samplePeriod = 100 * time.Millisecond
	stallMin     = 500 * time.Millisecond // minimum gap between samples that counts as a stall
	stallWindow  = 10 * time.Second       // how long a stall counts as recent
)

// stallDetector detects process stalls. It uses the wall clock, which keeps running while the machine is suspended.
type stallDetector struct {
	last  atomic.Int64 // time of the last sample, in Unix nanoseconds
	until atomic.Int64 // end of the stall window, in Unix nanoseconds
}

func (d *stallDetector) run(ctx context.Context) {
	d.sample(time.Now())
	for ticks := time.Tick(samplePeriod); async.Await(ctx, ticks); {
		d.sample(time.Now())
	}
}

func (d *stallDetector) sample(now time.Time) {
	if d.missed(now) {
		d.until.Store(now.Add(stallWindow).UnixNano())
	}
	d.last.Store(now.UnixNano())
}

func (d *stallDetector) missed(now time.Time) bool {
	last := d.last.Load()
	return last != 0 && now.UnixNano()-last > int64(stallMin)
}

// recentlyStalled also detects a stall that ended after the last sample.
func (d *stallDetector) recentlyStalled(now time.Time) bool {
	return now.UnixNano() < d.until.Load() || d.missed(now)
}

// RecentlyStalled reports whether the process stalled within the last stallWindow.
func (p *Port) RecentlyStalled() bool { return p.stalls.recentlyStalled(time.Now()) }
