package server

import "github.com/connectraft/connect/internal/raft/placement"

// shardConfig returns the node's sharding configuration, which is the zero value without [shards].
func (s *Server) shardConfig() placement.Config {
	cfg := s.backend.Config
	if cfg.Shards.Count == 0 {
		return placement.Config{}
	}
	c := placement.Config{Count: cfg.Shards.Count, Replicas: cfg.Shards.Replicas, DeadAfter: cfg.Shards.DeadAfter,
		Zones: map[uint64]string{}, Keys: map[string]string{}}
	for _, m := range cfg.Members {
		if m.Zone != "" {
			c.Zones[m.ID] = m.Zone
		}
	}
	for _, spec := range s.service.commands {
		if d := spec.Declaration; d != nil && d.HasKey() {
			c.Keys[d.Name] = d.KeySignature()
		}
	}
	return c
}
