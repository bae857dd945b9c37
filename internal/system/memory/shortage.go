package memory

// measurement is the heap at the start of a forced collection, without its garbage, in bytes.
type measurement struct {
	heap
	// reserved is the part of live and footprint that the copies and buffers of snapshots account for.
	reserved int64
	// hasSnapshot is set if a snapshot was being written or loaded. It may hold more than reserved,
	// such as the values that commands have replaced, or the buffers of the user's code.
	hasSnapshot bool
}

// shortage holds the decision on the measurements so far. The zero value has no pressure.
type shortage struct {
	pressure Pressure

	isOver bool // the live heap is above its threshold, or isConfirmed is set
	// isConfirmed is set if it was above without a snapshot, and has not been below resumePercent since.
	isConfirmed bool
	isReleased  bool // the threshold is releasedPercent
	hasGaps     bool // the footprint was above fullPercent, and has not been below waitPercent since
	escalation  escalation
}

// update is the monitor's rule.
func (s *shortage) update(m measurement, limit int64) {
	state, footprint := m.live-m.reserved, m.footprint-m.reserved
	threshold := share(limit, RejectPercent)
	if s.isReleased {
		threshold = share(limit, releasedPercent)
	}

	switch {
	case state > threshold && !m.hasSnapshot:
		s.isConfirmed = true
	case m.live < share(limit, resumePercent): // reserved may have been freed during the collection
		s.isConfirmed, s.isReleased = false, false
	}
	s.isOver = s.isConfirmed || state > threshold
	s.hasGaps = footprint > share(limit, fullPercent) || (s.hasGaps && footprint > share(limit, waitPercent))

	if s.isOver || s.hasGaps {
		s.escalation.update(state, step(limit))
	} else {
		s.escalation = escalation{}
	}
	s.pressure = s.escalation.level
}

// release raises the threshold, with effect from the next update.
func (s *shortage) release() { s.isConfirmed, s.isReleased, s.escalation = false, true, escalation{} }
