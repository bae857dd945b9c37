package load

import (
	"context"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// drainTimeout is how long an interrupted run waits for requests in flight.
const drainTimeout = time.Second

// Generator runs the clients of a plan, and collects their results. Apart from Execute, its methods
// are for a [ClientLoop], and are safe for concurrent use.
type Generator struct {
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

// NewGenerator returns a generator for one call of Execute.
func NewGenerator(plan Plan, dial Dial) *Generator {
	return &Generator{plan: plan, dial: dial, values: newValues(plan.ValueBytes)}
}

// Run generates load until the plan's duration has elapsed or ctx is canceled. It calls onSecond with each second's statistics.
func Run(ctx context.Context, plan Plan, dial Dial, onSecond func(Second)) *Result {
	g := NewGenerator(plan, dial)
	return g.Execute(ctx, g.drive, onSecond)
}

// ClientLoop sends requests until the connection fails, or until sending is canceled and all requests have completed.
type ClientLoop func(requests, sending context.Context, conn Conn) error

// Execute is like [Run], but each client runs drive.
func (g *Generator) Execute(ctx context.Context, drive ClientLoop, onSecond func(Second)) *Result {
	g.schedule.start, g.schedule.rate = time.Now(), g.plan.Rate

	requests, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	sending, stop := context.WithCancel(requests)
	var clients sync.WaitGroup
	for i := range g.plan.Clients {
		clients.Go(func() { g.client(requests, sending, i, drive) })
	}
	measured := g.measure(ctx, onSecond)
	stop()
	// Wait for hanging requests, as real users would have to. After an interrupt, wait only for drainTimeout.
	unregister := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, abort) })
	clients.Wait()
	unregister()
	return measured.result(g)
}

// client runs one client, and reconnects whenever its connection fails.
func (g *Generator) client(requests, sending context.Context, number int, drive ClientLoop) {
	const pause = 10 * time.Millisecond
	for sending.Err() == nil {
		conn, err := g.dial(requests, number)
		if err != nil {
			g.failures.add("no connection", err)
			async.Sleep(sending, pause)
			continue
		}
		if err := drive(requests, sending, conn); err != nil {
			async.Sleep(sending, pause)
		}
		_ = conn.Close() // no request is pending
	}
}

type inflight struct {
	since  time.Time
	isRead bool
}

// drive is the ClientLoop of Run.
func (g *Generator) drive(requests, sending context.Context, conn Conn) error {
	random := newRandom()
	var queue []inflight
	for {
		for len(queue) < g.plan.Depth && sending.Err() == nil {
			since, ok := g.schedule.next()
			if !ok && len(queue) > 0 {
				break
			}
			if !ok {
				if since, ok = g.schedule.await(sending); !ok {
					break
				}
			}
			request := g.Request(random)
			queue = append(queue, inflight{since, request.IsRead})
			if err := conn.Send(requests, request); err != nil {
				g.recordFailedLatency(queue...)
				return g.RecordLost(requests, len(queue), err)
			}
		}
		if len(queue) == 0 {
			return nil
		}
		err := conn.Receive(requests)
		if failure, ok := err.(*Failure); ok { //nolint:errorlint // never wrapped, and on the hot path
			g.recordFailedLatency(queue[0])
			g.RecordFailure(failure)
			async.Sleep(sending, time.Millisecond) // avoid a tight loop when the system rejects every request immediately
		} else if err != nil {
			g.recordFailedLatency(queue...)
			return g.RecordLost(requests, len(queue), err)
		} else {
			g.RecordSuccess(queue[0].since, queue[0].isRead)
		}
		queue = append(queue[:0], queue[1:]...)
	}
}

// RecordSuccess records a successful request, whose latency is measured from since.
func (g *Generator) RecordSuccess(since time.Time, isRead bool) {
	latency := time.Since(since)
	if isRead {
		g.reads.add(latency)
		return
	}
	g.writes.add(latency)
}

// RecordRejection records a request that an overloaded system has rejected. That is no failure.
func (g *Generator) RecordRejection(latency time.Duration) { g.rejections.add(latency) }

// RecordFailure counts a failed request.
func (g *Generator) RecordFailure(f *Failure) { g.failures.add(f.Kind, f.Err) }

func (g *Generator) recordFailedLatency(requests ...inflight) {
	for _, request := range requests {
		g.failed.add(time.Since(request.since))
	}
}

// RecordLost counts requests that were pending when their connection failed or the run was interrupted.
func (g *Generator) RecordLost(requests context.Context, count int, err error) error {
	kind := "connection lost"
	if requests.Err() != nil {
		kind = "no answer when the run was interrupted"
	}
	for range count {
		g.failures.add(kind, err)
	}
	return err
}
