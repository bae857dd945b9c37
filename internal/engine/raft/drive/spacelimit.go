package drive

import "sync/atomic"

// SpaceLimit bounds the bytes of large commands that a node proposes between two measurements of its disk. A Shortage alone
// takes effect too late: the commands in flight can exceed the disk, and use up the space that is reserved for deletes.
//
// The zero value has no limit.
type SpaceLimit struct {
	// reserved and finished are running totals, in bytes. Their difference is in flight.
	reserved, finished atomic.Int64
	limit              atomic.Pointer[int64] // for reserved
	exemptLimit        atomic.Int64          // replaces limit for the commands that may free space
}

// Finished returns the total size of the large commands that have finished. A measurement that starts later includes them.
func (s *SpaceLimit) Finished() int64 { return s.finished.Load() }

// Set limits the total size of large commands, counted like Finished. Commands that may free space can also use up to exemptLimit.
func (s *SpaceLimit) Set(limit, exemptLimit int64) {
	s.exemptLimit.Store(exemptLimit)
	s.limit.Store(&limit)
}

// reserve reports whether c may be proposed. The last command may exceed the limit, so that a filling disk reaches OnlySmall and
// the status reports it.
func (s *SpaceLimit) reserve(c *Call, isExempt func(*Call) bool) bool {
	if len(c.Payload) <= SmallCommandBytes || c.System || c.holdsSpace {
		return true
	}
	size := int64(len(c.Payload))
	before := s.reserved.Add(size) - size
	if limit := s.limit.Load(); limit != nil && before >= *limit {
		if before >= s.exemptLimit.Load() || !isExempt(c) {
			s.reserved.Add(-size)
			return false
		}
	}
	c.holdsSpace = true
	return true
}

// release counts c as finished.
func (s *SpaceLimit) release(c *Call) {
	if c.holdsSpace {
		c.holdsSpace = false
		s.finished.Add(int64(len(c.Payload)))
	}
}
