package watch

import "time"

// Subscribers must not slow the writes down. So two budgets pace the runs of stale reads. Both allow a burst: after a quiet time a change
// is sent at once.
const (
	// roundTime is what each round over the stale reads takes from the budget of its group.
	roundTime = 5 * time.Millisecond
	// share is the inverse of the part of its time that a node spends on subscribers: work takes so many times its duration from the
	// budget of the node.
	share = 10
	// sendTime is the work that each answer to a subscriber counts as. The writers of the connections do it, and it takes about as
	// long when each answer needs a system call.
	sendTime = 6 * time.Microsecond
	// burstTime is how much a budget saves up.
	burstTime = 50 * time.Millisecond
	// pauseMax bounds the debt of a budget. A process that is stopped during a read measures a long time that was no work.
	pauseMax = 5 * time.Second
)

// budget is a token bucket of time.
type budget struct{ until time.Time } // there is no credit before

func (b *budget) spend(now time.Time, d time.Duration) {
	credit := min(now.Sub(b.until), burstTime)
	b.until = now.Add(min(d-credit, pauseMax))
}

// pause returns how long it takes until there is credit; 0 or less = there is.
func (b *budget) pause(now time.Time) time.Duration { return b.until.Sub(now) }
