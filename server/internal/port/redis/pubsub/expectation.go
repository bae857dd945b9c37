package pubsub

import "math"

// The log does not say which connection has sent a command. So a tracker announces the bytes of its commands before they start, and
// the apply stage takes every command with these bytes for the tracker's own. Another client may have sent the same bytes:
//
//   - If that command reads, its keys are tracked a little early, which is harmless.
//   - If it writes, an invalidation may be withheld that the tracker should have got.
//
// And a command may never reach the machine of this node: a snapshot has replaced its entry, or the leader has answered the read. Settle
// finds these cases by counting, and then tells the client to drop all keys.

// Interest says what a tracker wants of one of its commands.
type Interest struct {
	TracksReads   bool // the keys that it reads are tracked
	IgnoresWrites bool // the tracker is not told of the keys that it changes
}

// expectation stands for the commands of one tracker that have the same bytes. It is guarded by the lock of the hub.
type expectation struct {
	Interest
	tracker *Tracker
	group   uint64

	hasWithheld bool   // an invalidation
	seen        int    // by the machine of this node
	seenAt      uint64 // the index of the state in which it was first seen
	answered    int
	answeredAt  uint64 // the lowest index of an answer
}

// Expect announces a command that is about to start.
func (t *Tracker) Expect(group uint64, command []byte, in Interest) {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := t.expected[string(command)]; e != nil {
		e.Interest = Interest{e.TracksReads || in.TracksReads, e.IgnoresWrites && in.IgnoresWrites}
		return
	}
	e, text := &expectation{Interest: in, tracker: t, group: group, answeredAt: math.MaxUint64}, string(command)
	t.expected[text] = e
	insert(h.expected, text, e)
	h.noteTrackedLocked()
}

// Answered reports that a command, which need not be an expected one, has an answer from an index of the log.
func (t *Tracker) Answered(command []byte, index uint64) {
	if e := t.expected[string(command)]; e != nil { // only this goroutine changes the map, and uses these fields
		e.answered, e.answeredAt = e.answered+1, min(e.answeredAt, index)
	}
}

// Settle ends the expectations. Call it when no command is in flight, and this node has applied those that were answered, if it can.
func (t *Tracker) Settle() {
	if len(t.expected) == 0 {
		return
	}
	h := t.mailbox.hub
	h.mu.Lock()
	isInDoubt := false
	for _, e := range t.expected {
		hasMissedReads := e.TracksReads && e.answered > 0 && (e.seen == 0 || e.seenAt > e.answeredAt)
		isInDoubt = isInDoubt || hasMissedReads || e.hasWithheld && e.seen != e.answered
	}
	t.forgetExpectedLocked()
	h.mu.Unlock()
	if isInDoubt {
		t.Flush()
	}
}

func (t *Tracker) forgetExpectedLocked() {
	h := t.mailbox.hub
	for command, e := range t.expected {
		remove(h.expected, command, e)
		e.Interest = Interest{} // an apply stage may be running the command of another client for it
	}
	clear(t.expected)
	h.noteTrackedLocked()
}

// matchLocked appends the expectations of a command that the machine of a group is about to run, in its state at an index.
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

// withholdsLocked reports whether the tracker is not to be told of a change by a command with these expectations.
func (t *Tracker) withholdsLocked(cause []*expectation) bool {
	for _, e := range cause {
		if e.tracker == t && e.IgnoresWrites {
			e.hasWithheld = true
			return true
		}
	}
	return false
}
