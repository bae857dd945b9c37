package load

import (
	"context"
	"sync"
	"time"
)

// lastWait is how long an interrupted run waits for the requests that are under way.
const lastWait = time.Second

// run is the state of a running load.
type run struct {
	plan     Plan
	dial     Dial
	schedule schedule
	values   values
	reads    histogram
	writes   histogram
	failed   histogram
	refusals histogram
	failures failures
}

func newRun(plan Plan, dial Dial) *run {
	return &run{plan: plan, dial: dial, values: newValues(plan.ValueBytes)}
}

// Run puts a load on a system until the plan is over or ctx ends, and returns what was measured. tell is called with
// what happened in each second.
func Run(ctx context.Context, plan Plan, dial Dial, tell func(Second)) *Result {
	r := newRun(plan, dial)
	return r.carryOut(ctx, r.use, tell)
}

// useConn is what a client does with a connection, until that breaks or sending ends and every request has its outcome.
type useConn func(requests, sending context.Context, conn Conn) error

func (r *run) carryOut(ctx context.Context, use useConn, tell func(Second)) *Result {
	r.schedule.began, r.schedule.rate = time.Now(), r.plan.Rate

	requests, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	sending, stop := context.WithCancel(requests)
	var clients sync.WaitGroup
	for i := range r.plan.Clients {
		clients.Go(func() { r.client(requests, sending, i, use) })
	}
	measured := r.watch(ctx, tell)
	stop()
	// Wait for hanging requests, as real users would have to. After an interrupt, wait only for lastWait.
	interrupted := context.AfterFunc(ctx, func() { time.AfterFunc(lastWait, cut) })
	clients.Wait()
	interrupted()
	return measured.result(r)
}

// client sends the requests of one client, over a new connection when one has ended.
func (r *run) client(requests, sending context.Context, number int, use useConn) {
	const pause = 10 * time.Millisecond
	for sending.Err() == nil {
		conn, err := r.dial(requests, number)
		if err != nil {
			r.failures.add("no connection", err)
			sleep(sending, pause)
			continue
		}
		if err := use(requests, sending, conn); err != nil {
			sleep(sending, pause)
		}
		_ = conn.Close() // every request has its outcome
	}
}

// inflight is a request without an answer.
type inflight struct {
	since  time.Time
	isRead bool
}

// use sends requests over a connection until it breaks, or sending ends and every request has its answer.
func (r *run) use(requests, sending context.Context, conn Conn) error {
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
				r.unanswered(queue...)
				return r.lost(requests, len(queue), err)
			}
		}
		if len(queue) == 0 {
			return nil
		}
		err := conn.Receive(requests)
		if failure, ok := err.(*Failure); ok { //nolint:errorlint // of this very request, and in the path of every one
			r.unanswered(queue[0])
			r.failures.add(failure.Kind, failure.Err)
			sleep(sending, time.Millisecond) // avoid a tight loop when the system refuses everything at once
		} else if err != nil {
			r.unanswered(queue...)
			return r.lost(requests, len(queue), err)
		} else {
			r.answered(queue[0])
		}
		queue = append(queue[:0], queue[1:]...)
	}
}

func (r *run) answered(request inflight) {
	latency := time.Since(request.since)
	if request.isRead {
		r.reads.add(latency)
		return
	}
	r.writes.add(latency)
}

// unanswered counts how long requests took until they failed.
func (r *run) unanswered(requests ...inflight) {
	for _, request := range requests {
		r.failed.add(time.Since(request.since))
	}
}

// lost counts the requests whose connection broke, or that had no answer when the run was interrupted.
func (r *run) lost(requests context.Context, count int, err error) error {
	kind := "connection lost"
	if requests.Err() != nil {
		kind = "no answer when the run was interrupted"
	}
	for range count {
		r.failures.add(kind, err)
	}
	return err
}
