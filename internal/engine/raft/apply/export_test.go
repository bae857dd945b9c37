package apply

// Limits holds the session limits, so that tests can lower them.
type Limits struct {
	Sessions, Extended, Window, SessionBytes, Bytes int
	Idle                                            int64
}

// WithLimits sets the session limits of s.
func (s *State) WithLimits(l Limits) *State {
	s.sessions.limits = limits{sessions: l.Sessions, extended: l.Extended, idle: l.Idle, window: l.Window,
		sessionBytes: l.SessionBytes, bytes: l.Bytes}
	return s
}

// Evictions plans the evictions of a group that does not share the limit with other groups.
func (s *State) Evictions(limit int64) *Evictions {
	return s.PlanEvictions(Budget{Limit: limit, Groups: 1})
}

// TableBytes returns the totals of TableUsage.
func (s *State) TableBytes() (sessions, keys int64) {
	usage := s.TableUsage()
	return usage.Sessions.Total(), usage.Keys.Total()
}
