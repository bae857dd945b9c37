package load

import (
	"context"
	"sync/atomic"
	"time"
)

// schedule says when requests are due. All clients take them from the same one, so a client that waits for an answer
// leaves the next request to another one.
type schedule struct {
	began time.Time
	rate  float64 // per second; 0 = whenever a client has room
	taken atomic.Int64
}

// timerError is how late a timer may wake a client on a machine that is not busy. That is no latency of the system.
const timerError = 2 * time.Millisecond

// due returns when a request of an open loop is due.
func (s *schedule) due(number int64) time.Time {
	return s.began.Add(time.Duration(float64(number) / s.rate * float64(time.Second)))
}

// next takes a request that is due, and returns the moment from which its latency counts.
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

// await takes the next request and waits until it is due. It returns false when ctx ends before.
func (s *schedule) await(ctx context.Context) (since time.Time, ok bool) {
	if ctx.Err() != nil {
		return time.Time{}, false
	}
	if s.rate == 0 {
		return time.Now(), true
	}
	due := s.due(s.taken.Add(1) - 1)
	early := time.Until(due)
	if early <= 0 {
		return due, true
	}
	if !sleep(ctx, early) {
		return time.Time{}, false
	}
	if now := time.Now(); now.Sub(due) < timerError {
		return now, true
	}
	return due, true
}

// awaitBatch takes requests and waits until the last of them is due. It returns false when ctx ends before.
func (s *schedule) awaitBatch(ctx context.Context, count int) bool {
	last := s.taken.Add(int64(count)) - 1
	if early := time.Until(s.due(last)); early > 0 {
		return sleep(ctx, early)
	}
	return ctx.Err() == nil
}

// missed returns how many requests were due at a moment and were not taken.
func (s *schedule) missed(at time.Time) uint64 {
	if s.rate == 0 {
		return 0
	}
	return uint64(max(0, int64(at.Sub(s.began).Seconds()*s.rate)-s.taken.Load()))
}

// sleep reports whether it slept to the end.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
