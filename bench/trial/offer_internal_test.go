package trial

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

// limitedSystem is a fake server with a fixed latency and a limit on concurrent requests.
type limitedSystem struct {
	latency  time.Duration
	capacity int
	broken   error // if set, returned for every accepted request
	mu       sync.Mutex
	ends     []time.Time // completion times of accepted requests, in order
}

type limitedConn struct {
	system *limitedSystem
	ends   []time.Time // completion times of pending requests; zero if rejected
}

func (c *limitedConn) Send(context.Context, load.Request) error {
	s, now := c.system, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.ends) > 0 && !s.ends[0].After(now) {
		s.ends = s.ends[1:]
	}
	end := time.Time{}
	if len(s.ends) < s.capacity {
		end = now.Add(s.latency)
		s.ends = append(s.ends, end)
	}
	c.ends = append(c.ends, end)
	return nil
}

func (c *limitedConn) Receive(context.Context) error {
	end := c.ends[0]
	c.ends = c.ends[1:]
	if end.IsZero() {
		return ErrOverloaded
	}
	time.Sleep(time.Until(end))
	return c.system.broken
}

func (c *limitedConn) Close() error { return nil }

func (s *limitedSystem) dial(context.Context, int) (load.Conn, error) {
	return &limitedConn{system: s}, nil
}

func near(got, want float64) bool { return got > 0.97*want && got < 1.03*want }

// Rejected requests neither slow the load down nor count as failures.
func TestOffer(t *testing.T) {
	plan := load.Plan{Clients: 1000, Depth: 10, Rate: 30_000, WarmUp: time.Second, Duration: 2 * time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &limitedSystem{latency: 10 * time.Millisecond, capacity: 100}
		r := offer(t.Context(), plan, s.dial)
		if !near(r.PerSecond, 10_000) || !near(r.RejectedPerSecond, 20_000) || !near(r.Writes.P99, 10) ||
			r.Rejections.Longest > 1 || r.Missed > 100 || len(r.Failures) > 0 {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

// The result reports a missed target rate. Here every client is blocked waiting for responses.
func TestOfferMissed(t *testing.T) {
	plan := load.Plan{Clients: 10, Depth: 10, Rate: 30_000, Duration: time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &limitedSystem{latency: 10 * time.Millisecond, capacity: 1000}
		r := offer(t.Context(), plan, s.dial)
		if !near(r.PerSecond, 10_000) || !near(float64(r.Missed), 20_000) {
			t.Errorf("unexpected result %+v", r)
		}
	})
}

func TestOfferFailures(t *testing.T) {
	plan := load.Plan{Clients: 10, Depth: 10, Rate: 1000, Duration: time.Second, Keys: 1}
	synctest.Test(t, func(t *testing.T) {
		s := &limitedSystem{capacity: 1000, broken: &load.Failure{Kind: "broken", Err: errors.New("no disk")}}
		r := offer(t.Context(), plan, s.dial)
		want := []load.FailureCount{{Kind: "broken", Count: 1000, First: "no disk"}}
		if !slices.Equal(r.Failures, want) || r.PerSecond != 0 {
			t.Errorf("unexpected result %+v", r)
		}
	})
}
