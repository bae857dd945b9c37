package load

import (
	"context"
	"sync"
	"time"
)

// drainTimeout is how long an interrupted run waits for requests in flight.
const drainTimeout = time.Second

type run struct {
	plan       Plan
	dial       Dial
	schedule   schedule
	values     values
	reads      histogram
	writes     histogram
	failed     histogram
	rejections histogram
	failures   failures
}

func newRun(plan Plan, dial Dial) *run {
	return &run{plan: plan, dial: dial, values: newValues(plan.ValueBytes)}
}

// Run generates load until the plan's duration has elapsed or ctx is canceled. It calls onSecond with each second's statistics.
func Run(ctx context.Context, plan Plan, dial Dial, onSecond func(Second)) *Result {
	r := newRun(plan, dial)
	return r.execute(ctx, r.drive, onSecond)
}

// clientLoop sends requests until the connection fails, or until sending is canceled and all requests have completed.
type clientLoop func(requests, sending context.Context, conn Conn) error

func (r *run) execute(ctx context.Context, drive clientLoop, onSecond func(Second)) *Result {
	r.schedule.start, r.schedule.rate = time.Now(), r.plan.Rate

	requests, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	sending, stop := context.WithCancel(requests)
	var clients sync.WaitGroup
	for i := range r.plan.Clients {
		clients.Go(func() { r.client(requests, sending, i, drive) })
	}
	measured := r.measure(ctx, onSecond)
	stop()
	// Wait for hanging requests, as real users would have to. After an interrupt, wait only for drainTimeout.
	unregister := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, abort) })
	clients.Wait()
	unregister()
	return measured.result(r)
}

// client runs one client, and reconnects whenever its connection fails.
func (r *run) client(requests, sending context.Context, number int, drive clientLoop) {
	const pause = 10 * time.Millisecond
	for sending.Err() == nil {
		conn, err := r.dial(requests, number)
		if err != nil {
			r.failures.add("no connection", err)
			sleep(sending, pause)
			continue
		}
		if err := drive(requests, sending, conn); err != nil {
			sleep(sending, pause)
		}
		_ = conn.Close() // no request is pending
	}
}

type inflight struct {
	since  time.Time
	isRead bool
}

// drive is the clientLoop of Run.
func (r *run) drive(requests, sending context.Context, conn Conn) error {
	random := newRandom()
	var queue []inflight
	for {
		for len(queue) < r.plan.Depth && sending.Err() == nil {
			since, ok := r.schedule.next()
			if !ok && len(queue) > 0 {
				break
			}
			if !ok {
				if since, ok = r.schedule.await(sending); !ok {
					break
				}
			}
			request := r.plan.request(random, r.values)
			queue = append(queue, inflight{since, request.IsRead})
			if err := conn.Send(requests, request); err != nil {
				r.recordFailure(queue...)
				return r.recordLost(requests, len(queue), err)
			}
		}
		if len(queue) == 0 {
			return nil
		}
		err := conn.Receive(requests)
		if failure, ok := err.(*Failure); ok { //nolint:errorlint // never wrapped, and on the hot path
			r.recordFailure(queue[0])
			r.failures.add(failure.Kind, failure.Err)
			sleep(sending, time.Millisecond) // avoid a tight loop when the system rejects every request immediately
		} else if err != nil {
			r.recordFailure(queue...)
			return r.recordLost(requests, len(queue), err)
		} else {
			r.recordSuccess(queue[0])
		}
		queue = append(queue[:0], queue[1:]...)
	}
}

func (r *run) recordSuccess(request inflight) {
	latency := time.Since(request.since)
	if request.isRead {
		r.reads.add(latency)
		return
	}
	r.writes.add(latency)
}

func (r *run) recordFailure(requests ...inflight) {
	for _, request := range requests {
		r.failed.add(time.Since(request.since))
	}
}

// recordLost counts requests that were pending when their connection failed or the run was interrupted.
func (r *run) recordLost(requests context.Context, count int, err error) error {
	kind := "connection lost"
	if requests.Err() != nil {
		kind = "no answer when the run was interrupted"
	}
	for range count {
		r.failures.add(kind, err)
	}
	return err
}
