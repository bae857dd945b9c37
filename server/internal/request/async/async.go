// Package async has the helpers for goroutines, timers and channels that a server's packages share.
package async

import (
	"context"
	"time"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool { return Await(ctx, time.After(d)) }

// Await waits until a timer or a ticker fires. It returns false if ctx is done first.
func Await(ctx context.Context, timer <-chan time.Time) bool {
	select {
	case <-timer:
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes the receiver of a channel with capacity 1. It never blocks.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Start calls f in a new goroutine. done is closed when f has returned.
func Start(f func()) (done <-chan struct{}) {
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		f()
	}()
	return returned
}
