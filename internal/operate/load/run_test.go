package load_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// system is a fake server that responds after a fixed latency, except during a stall.
type system struct {
	latency            time.Duration
	stallFrom, stallTo time.Time
	fail               func() error
	mu                 sync.Mutex
	keys               map[int]int // write count by key; nil disables counting
}

func (s *system) dial(context.Context, int) (load.Conn, error) { return &conn{system: s}, nil }

type conn struct {
	system *system
	due    []time.Time // arrival times of the responses
}

func (c *conn) Send(_ context.Context, r load.Request) error {
	c.system.mu.Lock()
	defer c.system.mu.Unlock()
	if c.system.keys != nil && !r.IsRead {
		c.system.keys[r.Key]++
	}
	at := time.Now().Add(c.system.latency)
	if at.After(c.system.stallFrom) && at.Before(c.system.stallTo) {
		at = c.system.stallTo
	}
	c.due = append(c.due, at)
	return nil
}

func (c *conn) Receive(context.Context) error {
	time.Sleep(time.Until(c.due[0]))
	c.due = c.due[1:]
	if c.system.fail != nil {
		return c.system.fail()
	}
	return nil
}

func (c *conn) Close() error { return nil }

func near(got, want float64) bool { return got > 0.97*want && got < 1.03*want }

// A closed-loop and an open-loop run of ten seconds each include a one-second stall. Only the open loop shows the stall in its p99.
func TestStall(t *testing.T) {
	plan := load.Plan{Clients: 100, Depth: 1, WarmUp: time.Second, Duration: 10 * time.Second, Keys: 10}
	measure := func(rate float64) (result *load.Result, seconds int) {
		synctest.Test(t, func(t *testing.T) {
			s := &system{latency: 10 * time.Millisecond, stallFrom: time.Now().Add(5 * time.Second)}
			s.stallTo = s.stallFrom.Add(time.Second)
			plan.Rate = rate
			result = load.Run(t.Context(), plan, s.dial, func(load.Second) { seconds++ })
		})
		return result, seconds
	}
	closed, seconds := measure(0)
	if !near(closed.PerSecond, 9000) || !near(closed.Writes.P99, 10) || !near(closed.Writes.Longest, 1000) ||
		seconds != 11 {
		t.Errorf("closed loop: %+v in %d seconds", closed, seconds)
	}
	open, _ := measure(1000)
	if !near(open.PerSecond, 1000) || !near(open.Writes.P50, 10) || open.Writes.P99 < 800 || open.Missed != 0 {
		t.Errorf("open loop: %+v", open)
	}
}

// Requests that were never sent count as missed, so that an overloaded system does not appear fast.
func TestMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &system{latency: 100 * time.Millisecond}
		plan := load.Plan{Clients: 10, Depth: 1, Rate: 1000, Duration: 2 * time.Second, Keys: 1}
		if r := load.Run(t.Context(), plan, s.dial, func(load.Second) {}); !near(float64(r.Missed), 1800) {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

func TestDepthAndMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &system{latency: 100 * time.Millisecond}
		plan := load.Plan{Clients: 10, Depth: 8, Duration: 50 * time.Second, Keys: 1, Reads: 75}
		r := load.Run(t.Context(), plan, s.dial, func(load.Second) {})
		if !near(r.PerSecond, 800) || !near(float64(r.Reads.Count), 30000) || !near(float64(r.All.Count), 40000) {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

func TestInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &system{latency: 10 * time.Millisecond}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		plan := load.Plan{Clients: 1, Depth: 1, WarmUp: time.Second, Duration: time.Hour, Keys: 1}
		if r := load.Run(ctx, plan, s.dial, func(load.Second) {}); !near(r.Seconds, 2) || !near(r.PerSecond, 100) {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

// Requests that started during the warm-up are excluded from the result.
func TestInterruptedWarmUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &system{latency: 10 * time.Millisecond}
		ctx, cancel := context.WithTimeout(t.Context(), 1005*time.Millisecond)
		defer cancel()
		plan := load.Plan{Clients: 8, Depth: 1, WarmUp: time.Minute, Duration: time.Minute, Keys: 1, Reads: 50}
		r := load.Run(ctx, plan, s.dial, func(load.Second) {})
		if r.Reads.Count+r.Writes.Count > 0 || r.PerSecond != 0 || r.Failures == nil {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

func TestFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := 0
		s := &system{latency: 10 * time.Millisecond, fail: func() error {
			responses++
			switch responses {
			case 1, 2, 3:
				return &load.Failure{Kind: "refused", Err: errors.New("no such command")}
			case 10:
				return errors.New("broken pipe")
			}
			return nil
		}}
		plan := load.Plan{Clients: 1, Depth: 2, Duration: time.Second, Keys: 1}
		r := load.Run(t.Context(), plan, s.dial, func(load.Second) {})
		want := []load.FailureCount{{"refused", 3, "no such command"}, {"connection lost", 2, "broken pipe"}}
		if !slices.Equal(r.Failures, want) || r.Writes.Count < 100 || r.Failed.Count != 5 || !near(r.Failed.P50, 10) {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

// Prepare writes every key so that reads find it, and fails early if the system does not support a request.
func TestPrepare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &system{latency: time.Millisecond, keys: make(map[int]int)}
		plan := load.Plan{Clients: 7, Depth: 3, Keys: 1000, Reads: 10}
		if err := load.Prepare(t.Context(), plan, s.dial); err != nil || len(s.keys) != 1000 || s.keys[999] != 1 {
			t.Errorf("Prepare = %v with %d keys written, want nil and 1000", err, len(s.keys))
		}
		s.fail = func() error { return &load.Failure{Kind: "refused", Err: errors.New("no such command")} }
		if err := load.Prepare(t.Context(), plan, s.dial); err == nil || err.Error() != "refused: no such command" {
			t.Errorf("Prepare = %v, want the server's rejection", err)
		}
	})
}
