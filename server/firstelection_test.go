package server_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Without the balancer, the first elections alone decide which members lead.
func TestFirstLeadersAreElectedAtOnceAndRespectLeads(t *testing.T) {
	const shards = 12
	type total struct{ Count int }
	add := statemachine.Write("add", func(s *total, _ statemachine.Meta, _ string) (int, error) {
		s.Count++
		return s.Count, nil
	}).Key()
	service := func() server.Service { return server.Typed(func() *total { return new(total) }, add) }

	for _, test := range []struct {
		secondLeads config.Leads
		leaders     []uint64
	}{
		{config.LeadsNormal, []uint64{1, 2, 3}},
		{config.LeadsPreferred, []uint64{2}},
		{config.LeadsSpared, []uint64{1, 3}},
	} {
		t.Run(string(test.secondLeads), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				start := time.Now()
				c := newConfiguredCluster(t, func(cfg *config.Config) {
					cfg.Raft.Balance, cfg.Raft.ElectionTicks = false, 1000
					cfg.Shards.Count, cfg.Shards.Replicas = shards, 3
					cfg.Members[1].Leads = test.secondLeads
				}, service)
				timeout := 1000 * c.configs[0].Raft.Tick
				time.Sleep(timeout / 20)
				if took := time.Since(start); took >= timeout {
					t.Errorf("the cluster took %v to start, want less than the election timeout of %v", took, timeout)
				}

				leads := map[uint64]int{}
				for _, g := range c.servers[0].Node().Groups() {
					leads[g.Leader()]++
				}
				for _, id := range test.leaders {
					if len(leads) != len(test.leaders) || leads[id] == 0 {
						t.Fatalf("the groups by leader are %v, want the leaders %v", leads, test.leaders)
					}
				}
			})
		})
	}
}
