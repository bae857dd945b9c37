package statemachine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/errcode"
)

// Hold calls a write that grants a lease, and renews that lease in the background:
//
//	held, grant, release, err := lock.Lease.Hold(ctx, c, lock.Acquire, args)
//	if err != nil {
//		return err
//	}
//	defer release()
//
// If the write is declared with [Command.Waits], Hold waits as [Command.Await] does. It then also
// repeats the write after an outage, so an attempt whose response was lost can leave a lease that
// expires unused. Any other write is called once. It must return the result of its own call of
// [Leases.Grant].
//
// held ends before the lease can expire: two thirds of the duration after Hold has sent the last
// grant or renewal that the cluster confirmed. Its cause then matches [ErrNotHeld]. held and the
// renewals also end with ctx, so a timeout of ctx limits both the wait and the lease.
//
// Only [Grant.Token] protects a resource if this process is paused, if a write revokes the lease, if
// most clocks of the cluster jump ahead repeatedly within one duration, and for one duration after
// a restore, a recovery, a failover to a standby or a split, which forget later grants.
//
// Call release when the work has stopped, also if held has ended. It ends held, and then releases
// the lease, within the default timeout of caller. After an error, the lease has already ended or
// will expire.
func (l *LeaseOf[S, K, V]) Hold[A any](ctx context.Context, caller Caller, write *Command[S, A, Grant[K, V]],
	args A) (held context.Context, grant Grant[K, V], release func() error, err error) {
	send := func(ctx context.Context, command *Command[S, LeaseArgs[K], struct{}]) error {
		_, err := command.Call(ctx, caller, LeaseArgs[K]{grant.Key, grant.Token, grant.User})
		return err
	}
	h := &holder{
		renew:   func(ctx context.Context) error { return send(ctx, l.Renew) },
		release: func() error { return send(context.WithoutCancel(ctx), l.Release) },
	}

	streamer, isStreamer := caller.(Streamer)
	waits := isStreamer && write.Declaration().Waits()
	for {
		if waits {
			grant, err = write.Await(ctx, &grantSender{streamer, h, ctx.Done()}, args)
		} else {
			h.sentAt = time.Now()
			grant, err = write.Call(ctx, caller, args)
		}
		if err != nil {
			return nil, grant, nil, err
		}
		if grant.Duration < leaseDurationMin {
			return nil, grant, nil, fmt.Errorf("statemachine: cannot hold the result of '%s': want one of Leases.Grant",
				write.Declaration().Name)
		}

		h.duration = grant.Duration // the cluster's, which this binary may declare differently
		held, release, err = h.start(ctx)
		if isLost := errors.Is(err, ErrNotHeld); !isLost || !waits {
			return held, grant, release, err
		}
	}
}

// retryPause is the delay before a failed grant or renewal is sent again.
const retryPause = 100 * time.Millisecond

// holder renews one lease. After start, only the goroutine of keep accesses sentAt.
//
// The cluster starts the duration after it has received a request, and so after sentAt. Replicated
// time can then jump ahead. Grace absorbs a jump above a fifth of the duration, and a smaller one
// shortens the lease. The deadline leaves a third, which also covers clocks of different speeds.
type holder struct {
	renew    func(context.Context) error
	release  func() error
	duration time.Duration
	// sentAt is when the last confirmed grant or renewal was first sent.
	sentAt time.Time
}

func (h *holder) deadline() time.Time { return h.sentAt.Add(h.duration / 3 * 2) }

// nextRenewal leaves 7/15 of the duration for a failover.
func (h *holder) nextRenewal() time.Time { return h.sentAt.Add(h.duration / 5) }

// start begins to renew a granted lease, and returns the results of Hold.
func (h *holder) start(ctx context.Context) (_ context.Context, release func() error, err error) {
	// If the grant was delayed, little or nothing of its time remains.
	for err == nil && time.Since(h.sentAt) > h.duration/3 {
		err = h.renewOnce(ctx, isOutage)
	}
	if ctx.Err() != nil {
		_ = h.release() // the lease expires otherwise
		return nil, nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, nil, err
	}

	held, cancel := context.WithCancelCause(ctx)
	var keeping sync.WaitGroup
	keeping.Go(func() { h.keep(held, cancel) })
	return held, sync.OnceValue(func() error {
		cancel(nil)
		keeping.Wait()
		return h.release()
	}), nil
}

// keep renews the lease until held ends. A separate timer enforces the deadline, so that a slow
// call cannot delay it.
func (h *holder) keep(held context.Context, cancel context.CancelCauseFunc) {
	var failure atomic.Pointer[error]
	expiry := time.AfterFunc(time.Until(h.deadline()), func() {
		cause := fmt.Errorf("%w: no renewal was confirmed in time", ErrNotHeld)
		if err := failure.Load(); err != nil {
			cause = fmt.Errorf("%w: %v", cause, *err)
		}
		cancel(cause)
	})
	defer expiry.Stop()

	retries := func(err error) bool {
		failure.Store(&err)
		return !errors.Is(err, ErrNotHeld)
	}
	for sleep(held.Done(), time.Until(h.nextRenewal())) {
		if err := h.renewOnce(held, retries); err != nil {
			cancel(err)
			return
		}
		failure.Store(nil)
		expiry.Reset(time.Until(h.deadline()))
	}
}

// renewOnce sends renewals until one is confirmed, retries returns false, or ctx is done.
func (h *holder) renewOnce(ctx context.Context, retries func(error) bool) error {
	for {
		sentAt := time.Now()
		err := h.renew(ctx)
		if err == nil {
			h.sentAt = sentAt
			return nil
		}
		if !retries(err) || !sleep(ctx.Done(), retryPause) {
			return err
		}
	}
}

// grantSender sends the writes of a waiting holder. It records when, because the wait before the
// write does not count against the lease.
type grantSender struct {
	Streamer
	holder *holder
	// done is closed when the wait ends. Await hides that from the context of a write.
	done <-chan struct{}
}

// Call repeats a write that has failed because of an outage.
func (s *grantSender) Call(ctx context.Context, request Request) ([]byte, error) {
	for {
		s.holder.sentAt = time.Now()
		response, err := s.Streamer.Call(ctx, request)
		if !isOutage(err) || !sleep(s.done, retryPause) {
			return response, err
		}
	}
}

// isOutage reports whether a write has timed out, or has an unknown outcome.
func isOutage(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, errcode.ErrClientUnknown) || errors.Is(err, errcode.ErrNodeUnknown)
}

// sleep waits for d, and returns false if done is closed first.
func sleep(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return false
	case <-time.After(d):
		return true
	}
}
