package server

import "time"

// Deprecated: Use [WouldBlock].
//
//go:fix inline
func NothingYet(timeout time.Duration, final any, keys ...string) error {
	return WouldBlock(timeout, final, keys...)
}

// Deprecated: Use [TimeoutResponse].
//
//go:fix inline
func FinalAnswer(err error) (final any, ok bool) { return TimeoutResponse(err) }

// Deprecated: Use [OnDisconnect].
//
//go:fix inline
func AtEnd(name string) CommandSpec { return OnDisconnect(name) }

// Deprecated: Use [MatchGlob].
//
//go:fix inline
func Matches(pattern, text string) bool { return MatchGlob(pattern, text) }

// Deprecated: Use [CommandSpec.RequiresUpgrade].
//
//go:fix inline
func (s CommandSpec) Later() CommandSpec { return s.RequiresUpgrade() }

// Deprecated: Use [Server.IsLeader].
//
//go:fix inline
func (s *Server) Leading() bool { return s.IsLeader() }
