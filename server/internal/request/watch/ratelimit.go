package watch

import (
	"cmp"
	"time"
)

// A token bucket per node rate-limits the execution of stale reads, so that watches do not slow down writes. It allows bursts, so
// a change is sent immediately unless watches have recently used their share of the node's time.
const (
	// costFactor multiplies the work charged to a bucket, which limits watches to 1/costFactor of the node's time.
	costFactor = 10
	// waiterCostFactor applies to the reads of waiters, which have their own bucket, because writes wait for them.
	waiterCostFactor = 2
	// batchCost is the estimated cost of waking the goroutines that run a batch of reads, whatever its size.
	batchCost = 25 * time.Microsecond
	// sendCost is the estimated cost of writing one response to a connection, assuming one system call each.
	sendCost = 6 * time.Microsecond
	// pageSends is the cost of reading a page of a feed, in sends. The work for each event is not charged, because a pause would
	// only postpone it.
	pageSends = 5
	// smallSendBytes is the size up to which the cost of a send hardly depends on its size.
	smallSendBytes = 16 << 10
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

// ObserveSend records the duration of a write to a watcher's connection, which sets the costs of feeds. It moves an estimate of the
// median, which ignores the writes that were blocked or preempted. A concurrent call may be lost.
func (h *Hub) ObserveSend(bytes int, took time.Duration) {
	isMeasured := bytes > 0 && took > 0 // the clock may be too coarse
	if median := h.TypicalSend(); isMeasured && bytes <= smallSendBytes {
		h.lastSend.Store(int64(time.Since(h.createdAt)))
		h.medianSend.Store(int64(median + median/32*time.Duration(cmp.Compare(took, median))))
	}
}

// TypicalSend returns the estimate of ObserveSend.
func (h *Hub) TypicalSend() time.Duration {
	return cmp.Or(time.Duration(h.medianSend.Load()), sendCost)
}

// feedSendCost returns the share of the node's time that one send takes. Unlike reads, sends run on all cores.
func (h *Hub) feedSendCost() time.Duration { return h.TypicalSend() / h.cores }
