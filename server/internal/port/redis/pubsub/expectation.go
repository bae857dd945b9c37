package pubsub

import "math"

// The log does not record which connection sent a command. A tracker therefore registers its encoded commands before they start,
// and the apply stage attributes all identical commands to it, even those from other clients. For a read, keys are then tracked
// slightly early, which is harmless. For a write, an invalidation may be wrongly suppressed.
//
// A command may also never reach the local state machine, if a snapshot replaced its entry or the leader served the read. Settle
// detects both problems by comparing counts, and flushes the client's cache.

// Interest specifies how a tracker treats one of its own commands.
type Interest struct {
	TracksReads   bool // track the keys that the command reads
	IgnoresWrites bool // suppress invalidations for the keys that it changes
}

// expectation represents a tracker's in-flight commands with identical encodings. It is guarded by hub.mu.
type expectation struct {
	Interest
	tracker *Tracker
	group   uint64

	hasSuppressed bool   // an invalidation was suppressed
	seen          int    // executions by the local state machine
	seenAt        uint64 // applied index at the first execution
	completed     int
	completedAt   uint64 // lowest index of a response
}

// Expect registers a command that is about to start.
func (t *Tracker) Expect(group uint64, command []byte, in Interest) {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := t.expected[string(command)]; e != nil {
		e.Interest = Interest{e.TracksReads || in.TracksReads, e.IgnoresWrites && in.IgnoresWrites}
		return
	}
	e, text := &expectation{Interest: in, tracker: t, group: group, completedAt: math.MaxUint64}, string(command)
	t.expected[text] = e
	insert(h.expected, text, e)
	h.updateTrackedLocked()
}

// Completed records that a command completed at the given log index. It ignores unregistered commands.
func (t *Tracker) Completed(command []byte, index uint64) {
	if e := t.expected[string(command)]; e != nil { // only this goroutine changes the map, and uses these fields
		e.completed, e.completedAt = e.completed+1, min(e.completedAt, index)
	}
}

// Settle clears the expectations, and flushes the client's cache if an invalidation may be missed. Call it when no command is in
// flight, preferably after this node has applied the completed ones.
func (t *Tracker) Settle() {
	if len(t.expected) == 0 {
		return
	}
	h := t.mailbox.hub
	h.mu.Lock()
	mustFlush := false
	for _, e := range t.expected {
		hasMissedReads := e.TracksReads && e.completed > 0 && (e.seen == 0 || e.seenAt > e.completedAt)
		mustFlush = mustFlush || hasMissedReads || e.hasSuppressed && e.seen != e.completed
	}
	t.clearExpectedLocked()
	h.mu.Unlock()
	if mustFlush {
		t.Flush()
	}
}

func (t *Tracker) clearExpectedLocked() {
	h := t.mailbox.hub
	for command, e := range t.expected {
		remove(h.expected, command, e)
		e.Interest = Interest{} // the apply stage may still hold e for another client's identical command
	}
	clear(t.expected)
	h.updateTrackedLocked()
}

// matchLocked appends the expectations that match a command about to execute at the given index.
func (h *Hub) matchLocked(dst []*expectation, group, index uint64, command []byte) []*expectation {
	for e := range h.expected[string(command)] {
		if e.group != group {
			continue
		}
		if e.seen++; e.seen == 1 {
			e.seenAt = index
		}
		dst = append(dst, e)
	}
	return dst
}

// suppressLocked reports whether to suppress an invalidation caused by the tracker's own write, and records it if so.
func (t *Tracker) suppressLocked(cause []*expectation) bool {
	for _, e := range cause {
		if e.tracker == t && e.IgnoresWrites {
			e.hasSuppressed = true
			return true
		}
	}
	return false
}
