package server

import "github.com/connectraft/connect/server/internal/background/effects"

// EffectRunner exposes the runner to tests.
func (s *Server) EffectRunner() *effects.Runner { return s.effects }
