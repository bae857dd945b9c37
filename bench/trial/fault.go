package trial

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// The metrics of [Task.Fault], in this order.
const (
	PauseMetric    = "longest time without a success, in ms"
	RecoveryMetric = "time until latency recovers, in ms"
	FailedMetric   = "failed requests"
)

const (
	// Each probe sends a request every requestInterval. It fails after requestTimeout.
	requestInterval = 20 * time.Millisecond
	requestTimeout  = 3 * time.Second
	// A request is slow if it takes slowMargin longer than the median before the fault. Latency has recovered once no request has been
	// slow for recoveryTime.
	slowMargin   = 100 * time.Millisecond
	recoveryTime = 500 * time.Millisecond
)

// Durations returns for how long requests are sent before and after a fault.
func (f Failure) Durations() (before, after time.Duration) {
	switch f {
	case SlowLink: // Connect first has to measure the usual round trips
		return 9 * time.Second, 12 * time.Second
	case SlowDisk:
		return 2 * time.Second, 5 * time.Second
	}
	return 2 * time.Second, 4 * time.Second
}

// request is the result of one attempt. Its times are relative to the fault.
type request struct {
	start, end time.Duration
	hasFailed  bool
}

// Fault makes the leader fail once under a steady load, and prints the metrics of each row. The leader does not recover. The rows must have
// the same Failure.
func (t *Task) Fault(ctx context.Context, c Cluster, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leader, err := awaitLeader(ctx, c)
	if err != nil {
		return err
	}
	probes := make([][]Probe, len(t.Rows))
	for i, row := range t.Rows {
		if probes[i], err = c.Probes(ctx, row, leader); err != nil {
			return err
		}
	}
	before, after := t.Rows[0].Failure.Durations()
	fault := time.Now().Add(before + rand.N(heartbeatInterval))
	requests := make([][]request, len(t.Rows))
	var running sync.WaitGroup
	for i := range t.Rows {
		running.Go(func() { requests[i] = probes[i][0].repeat(ctx, fault, after) })
	}
	time.Sleep(time.Until(fault) - before/2)
	if now, err := awaitLeader(ctx, c); err != nil || now != leader {
		return errors.Join(err, errors.New("the leader has changed before the fault"))
	}
	time.Sleep(time.Until(fault))
	if _, err := c.Fail(leader, t.Rows[0].Failure); err != nil {
		return err
	}
	running.Wait()
	for i, row := range t.Rows {
		if err := json.NewEncoder(out).Encode(Outcome{Row: row.Name, Result: new(load.Result), Metrics: metricsOf(requests[i], after)}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// repeat starts requests at a fixed rate until the given time after the fault. It returns them in the order in which they have ended.
func (p Probe) repeat(ctx context.Context, fault time.Time, after time.Duration) (requests []request) {
	var mu sync.Mutex
	var running sync.WaitGroup
	for ticks := time.Tick(requestInterval); time.Since(fault) < after && ctx.Err() == nil; <-ticks {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			start := time.Since(fault)
			err := p(ctx)
			mu.Lock()
			defer mu.Unlock()
			requests = append(requests, request{start, time.Since(fault), err != nil})
		})
	}
	running.Wait()
	return requests
}

// metricsOf evaluates the requests of one probe, which were sent until the given time after the fault.
func metricsOf(requests []request, after time.Duration) []Metric {
	usual := []time.Duration{0}
	for _, r := range requests {
		if r.end < 0 {
			usual = append(usual, r.end-r.start)
		}
	}
	slices.Sort(usual)
	var pause, recovery, lastSuccess time.Duration
	var slowStarts []time.Duration
	failed := 0
	for _, r := range requests {
		if r.end < 0 {
			continue
		}
		if r.hasFailed || r.end-r.start > usual[len(usual)/2]+slowMargin {
			slowStarts = append(slowStarts, r.start)
		}
		if r.hasFailed {
			failed++
		} else {
			pause, lastSuccess = max(pause, r.end-lastSuccess), r.end
		}
	}
	slices.Sort(slowStarts)
	for _, start := range slowStarts {
		if start-recovery <= recoveryTime {
			recovery = max(recovery, start)
		}
	}
	return []Metric{{PauseMetric, load.Milliseconds(max(pause, after-lastSuccess))}, {RecoveryMetric, load.Milliseconds(recovery)},
		{FailedMetric, float64(failed)}}
}
