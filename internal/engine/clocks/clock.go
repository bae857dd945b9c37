package clocks

import (
	"sync"
	"sync/atomic"
	"time"
)

// Reading is one reading of a machine's clocks, in ns.
type Reading struct {
	Wall int64 // since 1970
	Mono int64 // since an arbitrary moment
}

// ahead is how far the wall clock is ahead of the monotonic one. It changes only when the wall clock is set,
// or the monotonic one stands still.
func (r Reading) ahead() int64 { return r.Wall - r.Mono }

// Moment is a reading, and the times that the node derives from it.
type Moment struct {
	Reading
	// Elapsed is a clock that never goes back and counts at least the time that has passed.
	Elapsed int64
	// trusted is how far the time that the node trusts is ahead of the monotonic clock; 0 = not known yet.
	trusted int64
}

// Trusted returns the time that the node trusts, in ns since 1970: see [Clock.Tick]. Until that is known, it is the wall
// clock.
func (m Moment) Trusted() int64 {
	if m.trusted == 0 {
		return m.Wall
	}
	return m.Mono + m.trusted
}

// Clock is the clock of one node. Its methods may be called from any goroutine.
type Clock struct {
	read    func() Reading
	elapsed atomic.Pointer[elapsed] // replaced under mu
	trusted atomic.Int64            // as in Moment
	mu      sync.Mutex
	members members // guarded by mu
}

// elapsed is the state from which Moment.Elapsed is computed.
type elapsed struct {
	ahead  int64 // what Reading.ahead returns as long as neither clock jumps
	leaped int64 // the sum of all leaps: Elapsed is the monotonic clock plus this
}

const (
	// stepMin is the smallest difference between two readings that counts as a step of the wall clock. The
	// two clocks of a reading are not read at quite the same time.
	stepMin = int64(time.Millisecond)
	// assumedSuspension is how much time counts as passed when the wall clock was set back, because that step may
	// hide a suspension. An overestimate only costs a round of reads.
	assumedSuspension = int64(24 * time.Hour)
)

// New returns a node's clock. read reads the clocks of the machine.
func New(read func() Reading) *Clock {
	c := &Clock{read: read, members: members{heard: map[uint64]sample{}}}
	c.elapsed.Store(&elapsed{ahead: read().ahead()})
	return c
}

// Now returns the current moment. It reads the machine's clocks once, or twice if one seems to have jumped.
func (c *Clock) Now() Moment {
	r, e := c.read(), c.elapsed.Load()
	if !e.agrees(r) {
		c.mu.Lock()
		r, e = c.recheck()
		c.mu.Unlock()
	}
	return Moment{Reading: r, Elapsed: r.Mono + e.leaped, trusted: c.trusted.Load()}
}

func (e *elapsed) agrees(r Reading) bool {
	step := r.ahead() - e.ahead
	return -stepMin < step && step < stepMin
}

// recheck reads the clocks again, and leaps if one really has jumped. The first reading may be off because the
// goroutine was delayed between the two clocks, or another goroutine may have handled the jump already. The caller
// holds mu.
func (c *Clock) recheck() (Reading, *elapsed) {
	r, e := c.read(), c.elapsed.Load()
	if e.agrees(r) {
		return r, e
	}
	missed := r.ahead() - e.ahead
	if missed < 0 {
		missed = assumedSuspension
	}
	return r, c.leap(r, missed)
}

// leap adds time that the monotonic clock may have missed to Elapsed. The caller holds mu.
func (c *Clock) leap(r Reading, missed int64) *elapsed {
	e := &elapsed{ahead: r.ahead(), leaped: c.elapsed.Load().leaped + missed}
	c.elapsed.Store(e)
	c.members.markStale()
	return e
}
