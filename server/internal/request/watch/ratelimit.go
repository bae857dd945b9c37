package watch

import "time"

// A token bucket per node rate-limits the execution of stale reads, so that watches do not slow down writes. It allows bursts, so
// a change is sent immediately unless watches have recently used their share of the node's time.
const (
	// costFactor multiplies the work charged to a bucket, which limits watches to 1/costFactor of the node's time.
	costFactor = 10
	// batchCost is the estimated cost of waking the goroutines that run a batch of reads, whatever its size.
	batchCost = 25 * time.Microsecond
	// sendCost is the estimated cost of writing one response to a connection, assuming one system call each.
	sendCost = 6 * time.Microsecond
	// pageCost is the estimated cost of the read with which the consumer of a feed fetches its new events.
	pageCost = 30 * time.Microsecond
	// frameCostMax caps the charge to a proxy's own bucket for one frame, because the pause also delays confirmations and new watches.
	frameCostMax = 5 * time.Millisecond
	// burstDuration is the capacity of a bucket.
	burstDuration = 50 * time.Millisecond
	// pauseMax caps a bucket's debt, because a process that is suspended during a read overestimates its cost.
	pauseMax = 5 * time.Second
)

// tokenBucket is a rate limiter whose tokens are units of time.
type tokenBucket struct{ availableAt time.Time }

func (b *tokenBucket) spend(now time.Time, d time.Duration) {
	credit := min(now.Sub(b.availableAt), burstDuration)
	b.availableAt = now.Add(min(d-credit, pauseMax))
}

// pause returns the time until tokens are available. It is zero or negative if they are available now.
func (b *tokenBucket) pause(now time.Time) time.Duration { return b.availableAt.Sub(now) }
