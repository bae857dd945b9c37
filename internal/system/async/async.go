// Package async has the helpers for goroutines, timers and channels that many packages share.
package async

import (
	"context"
	"sync"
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

// Tasks is a set of goroutines that stop together. The zero value is empty.
//
// The first call of Go must not be concurrent with another call. Once Stop has been called, only a
// running task may call Go.
type Tasks struct {
	ctx     context.Context // nil until the first call of Go
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Go runs a task in a new goroutine. The task must return when its context is done.
func (t *Tasks) Go(task func(context.Context)) {
	if t.ctx == nil {
		t.ctx, t.cancel = context.WithCancel(context.Background())
	}
	t.running.Go(func() { task(t.ctx) })
}

// Stop cancels the context of the tasks, and waits for them.
func (t *Tasks) Stop() {
	if t.ctx != nil {
		t.cancel()
		t.running.Wait()
	}
}
