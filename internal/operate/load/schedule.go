package load

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// schedule determines when requests are due. All clients share it, so a blocked client does not delay the next request.
type schedule struct {
	start time.Time
	rate  float64 // requests per second; 0 for a closed loop
	taken atomic.Int64
}

// timerSlack is how late a timer may fire on an idle machine. Such a delay does not count as latency.
const timerSlack = 2 * time.Millisecond

// due returns when a request of an open loop is due.
func (s *schedule) due(number int64) time.Time {
	return s.start.Add(time.Duration(float64(number) / s.rate * float64(time.Second)))
}

// next claims a request if one is due, and returns the time from which its latency is measured.
func (s *schedule) next() (since time.Time, ok bool) {
	now := time.Now()
	if s.rate == 0 {
		return now, true
	}
	for {
		number := s.taken.Load()
		due := s.due(number)
		if due.After(now) {
			return time.Time{}, false
		}
		if s.taken.CompareAndSwap(number, number+1) {
			return due, true
		}
	}
}

// await claims the next request of an open loop, and waits until it is due. It
// returns false if ctx is canceled first.
func (s *schedule) await(ctx context.Context) (since time.Time, ok bool) {
	if ctx.Err() != nil {
		return time.Time{}, false
	}
	due := s.due(s.taken.Add(1) - 1)
	early := time.Until(due)
	if early <= 0 {
		return due, true
	}
	if !async.Sleep(ctx, early) {
		return time.Time{}, false
	}
	if now := time.Now(); now.Sub(due) < timerSlack {
		return now, true
	}
	return due, true
}

// Claim claims the next count requests of an open loop, and returns when the last one is due.
func (g *Generator) Claim(count int) time.Time {
	return g.schedule.due(g.schedule.taken.Add(int64(count)) - 1)
}

// missed returns the number of requests that were due but unclaimed at the given time.
func (s *schedule) missed(at time.Time) uint64 {
	if s.rate == 0 {
		return 0
	}
	return uint64(max(0, int64(at.Sub(s.start).Seconds()*s.rate)-s.taken.Load()))
}
