package apply

// Limits are the bounds of the sessions, for tests that want smaller ones.
type Limits struct {
	Sessions, Extended, Window, SessionBytes, Bytes int
	Idle                                            int64
}

// WithLimits sets the bounds of a stage.
func (s *State) WithLimits(l Limits) *State {
	s.sessions.limits = limits{sessions: l.Sessions, extended: l.Extended, idle: l.Idle, window: l.Window,
		sessionBytes: l.SessionBytes, bytes: l.Bytes}
	return s
}
