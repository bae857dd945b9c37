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

// small is a system that answers after latency and has room for a few requests at a time.
type small struct {
	latency time.Duration
	room    int
	broken  error // the answer to every request that it takes, if it is not nil
	mu      sync.Mutex
	ends    []time.Time // of the requests that it has taken, in order
}

type smallConn struct {
	system *small
	ends   []time.Time // of the requests without an answer; zero = refused
}

func (c *smallConn) Send(context.Context, load.Request) error {
	s, now := c.system, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.ends) > 0 && !s.ends[0].After(now) {
		s.ends = s.ends[1:]
	}
	end := time.Time{}
	if len(s.ends) < s.room {
		end = now.Add(s.latency)
		s.ends = append(s.ends, end)
	}
	c.ends = append(c.ends, end)
	return nil
}

func (c *smallConn) Receive(context.Context) error {
	end := c.ends[0]
	c.ends = c.ends[1:]
	if end.IsZero() {
		return load.ErrOverloaded
	}
	time.Sleep(time.Until(end))
	return c.system.broken
}

func (c *smallConn) Close() error { return nil }

func (s *small) dial(context.Context, int) (load.Conn, error) { return &smallConn{system: s}, nil }

// What is refused neither slows the load down nor counts as a failure.
func TestOffer(t *testing.T) {
	plan := load.Plan{Clients: 1000, Depth: 10, Rate: 30_000, WarmUp: time.Second, Duration: 2 * time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &small{latency: 10 * time.Millisecond, room: 100}
		r := load.Offer(t.Context(), plan, s.dial, func(load.Second) {})
		if !near(r.PerSecond, 10_000) || !near(r.RejectedPerSecond, 20_000) || !near(r.Writes.P99, 10) ||
			r.Rejections.Longest > 1 || r.Missed > 100 || len(r.Failures) > 0 {
			t.Errorf("%+v", r)
		}
	})
}

// A load that cannot offer what it should tells so: here every client waits for answers.
func TestOfferMissed(t *testing.T) {
	plan := load.Plan{Clients: 10, Depth: 10, Rate: 30_000, Duration: time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &small{latency: 10 * time.Millisecond, room: 1000}
		r := load.Offer(t.Context(), plan, s.dial, func(load.Second) {})
		if !near(r.PerSecond, 10_000) || !near(float64(r.Missed), 20_000) {
			t.Errorf("%+v", r)
		}
	})
}

func TestOfferFailures(t *testing.T) {
	plan := load.Plan{Clients: 10, Depth: 10, Rate: 1000, Duration: time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &small{room: 1000, broken: &load.Failure{Kind: "broken", Err: errors.New("no disk")}}
		r := load.Offer(t.Context(), plan, s.dial, func(load.Second) {})
		want := []load.FailureCount{{Kind: "broken", Count: 1000, First: "no disk"}}
		if !slices.Equal(r.Failures, want) || r.PerSecond != 0 {
			t.Errorf("%+v", r)
		}
	})
}
