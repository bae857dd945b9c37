package slow

import (
	"sync"
	"time"
)

const (
	// silenceMin exceeds the default heartbeat interval by more than the usual jitter of a loaded machine.
	silenceMin = 250 * time.Millisecond
	// A late heartbeat raises the limit for between one and two gapWindows.
	gapWindow = 150 * time.Second
)

// Silence decides for how long a peer may send no heartbeat before it is suspected. The limit is twice the longest recent gap between
// two heartbeats, because the usual causes (garbage collection, CPU quotas, packet loss) recur.
//
// Times are readings of one monotonic clock. A Silence is safe for concurrent use, and its zero value has seen no gaps.
type Silence struct {
	mu sync.Mutex
	// current and previous are the longest gaps in the window that ends at windowEnd, and in the one before.
	current, previous, windowEnd time.Duration
	lastTick                     time.Duration
}

// RecordGap records the time between two heartbeats of a peer. A gap of an election timeout was a failure, and is ignored.
func (s *Silence) RecordGap(gap, electionTimeout time.Duration) {
	if gap >= electionTimeout {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = max(s.current, gap)
}

// Tick must be called once per heartbeat interval, and returns the current limit. A late tick counts as a gap, because this node may
// not have read its peers' heartbeats either.
func (s *Silence) Tick(now, interval, electionTimeout time.Duration) (limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gap := now - s.lastTick
	if s.lastTick == 0 {
		gap = 0
	}
	s.lastTick = now
	if now >= s.windowEnd {
		s.current, s.previous, s.windowEnd = 0, s.current, now+gapWindow
	}
	if gap < electionTimeout {
		s.current = max(s.current, gap)
	}
	return max(MinSilence(interval, electionTimeout), 2*max(gap, s.current, s.previous))
}

// MinSilence returns the limit of a Silence that has seen no gaps.
func MinSilence(interval, electionTimeout time.Duration) time.Duration {
	return max(silenceMin, 5*interval/2, electionTimeout/4)
}
