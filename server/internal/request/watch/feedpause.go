package watch

import "time"

// The pause after the sends of a feed exists for the sake of other requests, so most of it is deferred: it becomes due only as far as
// requests need the node. It therefore continues while a request is in flight all the time, and otherwise ends early.
const (
	// feedFactor replaces costFactor for the sends and pages of feeds, and deferredFactor is added on a busy node. A consumer costs
	// more than the write that is charged for it, so their sum exceeds costFactor.
	feedFactor     = 3
	deferredFactor = 17
	// requestDemand is the time that a request or an applied command needs in addition to its latency on this node.
	requestDemand = 500 * time.Microsecond
)

// ChargeRequest charges the two system calls with which a remote client fetches a page after a notification.
func (h *Hub) ChargeRequest() { h.chargeFeed(2 * h.feedSendCost()) }

func (h *Hub) chargeFeed(work time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.chargeFeedLocked(work)
}

func (h *Hub) chargeFeedLocked(work time.Duration) {
	h.mu.work.spend(time.Now(), feedFactor*work)
	h.mu.deferred = min(h.mu.deferred+deferredFactor*work, pauseMax)
}

// ObserveRequest records a finished request that is not the read of a feed. The time before the last send does not count, because
// the sends themselves may have delayed the request.
func (h *Hub) ObserveRequest(start time.Time, latency time.Duration) {
	sinceSend := start.Add(latency).Sub(h.lastSendAt())
	h.addDemand(max(0, min(latency, sinceSend)))
}

// addDemand counts a request or an applied command. A node without watchers skips the write, for which all cores would contend.
func (h *Hub) addDemand(latency time.Duration) {
	if len(h.allNotifiers()) > 0 {
		h.demand.Add(int64(requestDemand + latency))
	}
}

func (h *Hub) lastSendAt() time.Time { return h.createdAt.Add(time.Duration(h.lastSend.Load())) }

// extendPauseLocked runs before a batch of reads, and extends the pause by the demand since its last call. If the pause has ended
// nevertheless, it cancels the rest of the deferred pause.
func (h *Hub) extendPauseLocked(now time.Time) {
	bucket, due := &h.mu.work, time.Duration(h.demand.Swap(0))
	// Sends can starve the requests, which then show no demand. So the pause outlasts the sends, by the work that was charged.
	if quietUntil := h.lastSendAt().Add(h.mu.deferred / deferredFactor); quietUntil.After(now) {
		due = max(due, quietUntil.Sub(bucket.availableAt))
	}

	due = min(due, h.mu.deferred)
	bucket.availableAt, h.mu.deferred = bucket.availableAt.Add(due), h.mu.deferred-due
	if bucket.pause(now) <= 0 {
		h.mu.deferred = 0
	}
}
