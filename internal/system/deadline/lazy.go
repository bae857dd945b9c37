package deadline

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Derive returns a child of parent, which must not have a deadline, with the timeout of a request that begins now. The child
// starts a timer and registers with its parent only on demand; a caller avoids both by waiting on [Channels].
//
// The caller calls release after the last use of the child.
func (s *Shared) Derive(parent context.Context) (_ context.Context, release func()) {
	if parent == context.Background() { // any other context may carry values
		return s.Context(), func() {}
	}
	l := &lazy{parent: parent, timeout: s.Context()}
	return l, l.release
}

// Channels returns two channels to wait on instead of ctx.Done(). After either is closed, ctx.Done() is closed promptly.
func Channels(ctx context.Context) (canceled, expired <-chan struct{}) {
	if l, ok := ctx.(*lazy); ok {
		return l.parent.Done(), l.timeout.Done()
	}
	return ctx.Done(), nil
}

// Until returns a context that replaces ctx in a wait that also ends with limit, which must have a deadline. It omits a shared timeout
// that expires after limit, because all waiting requests contend for the lock of its channel.
func Until(ctx, limit context.Context) context.Context {
	own, _ := ctx.Deadline()
	if end, _ := limit.Deadline(); !own.After(end) {
		return ctx
	}
	if _, ok := ctx.(*shared); ok {
		return context.Background()
	}
	return Parent(ctx)
}

// Parent returns a context with the values of ctx. Unlike the result of Derive, it starts no timer to look one up.
func Parent(ctx context.Context) context.Context {
	if l, ok := ctx.(*lazy); ok {
		return l.parent
	}
	return ctx
}

// lazy is a context that defers the call of context.WithDeadline.
type lazy struct {
	parent, timeout context.Context

	once     sync.Once // sets the fields below
	child    context.Context
	cancel   context.CancelFunc
	isForced atomic.Bool
}

func (l *lazy) Deadline() (time.Time, bool) { return l.timeout.Deadline() }
func (l *lazy) Done() <-chan struct{}       { return l.force().Done() }
func (l *lazy) Value(key any) any           { return l.force().Value(key) }

func (l *lazy) Err() error {
	if !l.isForced.Load() && l.parent.Err() == nil && l.timeout.Err() == nil {
		return nil
	}
	return l.force().Err()
}

func (l *lazy) force() context.Context {
	l.once.Do(func() {
		end, _ := l.Deadline()
		l.child, l.cancel = context.WithDeadline(l.parent, end)
		l.isForced.Store(true)
	})
	return l.child
}

func (l *lazy) release() {
	if l.isForced.Load() {
		l.cancel()
	}
}
