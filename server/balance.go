package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server/internal/balance"
)

const (
	balancePeriod = 10 * time.Second // between two looks
	balanceMoves  = 200              // after one look
	balanceTime   = 3 * time.Second  // for one leadership
	drainedFor    = 15 * time.Minute // a drained node asks for no leadership
)

// balancer asks for leaderships that this node should have. What it does not ask for, nobody gives it.
type balancer struct {
	server *Server
	period time.Duration
	rests  atomic.Int64 // until when it asks for nothing, in unix nanoseconds
	cancel context.CancelFunc
	ended  sync.WaitGroup
}

func newBalancer(s *Server) *balancer {
	return &balancer{server: s, period: balancePeriod, cancel: func() {}}
}

func (b *balancer) start() {
	if !b.server.backend.Config.Raft.Balance {
		return
	}
	var ctx context.Context
	ctx, b.cancel = context.WithCancel(context.Background())
	b.ended.Go(func() {
		ticker := time.NewTicker(b.period)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				b.look(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
}

func (b *balancer) stop() {
	b.cancel()
	b.ended.Wait()
}

// drained has the node ask for nothing for a while.
func (b *balancer) drained() { b.rests.Store(time.Now().Add(drainedFor).UnixNano()) }

// look asks for the leaderships that are this node's by the plan, one after the other, so that only one group at a time has
// to wait for its new leader.
func (b *balancer) look(ctx context.Context) {
	s, taken := b.server, 0
	if s.backend.Node.DiskFull() { // it has just given its leaderships away
		return
	}
	for _, move := range balance.Plan(b.groups(), b.members()) {
		if taken == balanceMoves || ctx.Err() != nil || time.Now().UnixNano() < b.rests.Load() {
			break
		}
		g := s.backend.Node.Group(move.Group)
		if move.To != s.backend.Config.Node.ID || g == nil || g.Leader() != move.From || g.Ready() != nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, balanceTime)
		err := g.Transfer(limited, move.To)
		cancel()
		if err != nil { // the next look finds out whether it is still wanted
			s.backend.Logger.Debug("leadership not taken over", "group", move.Group, "from", move.From, "error", err)
			break
		}
		taken++
	}
	if taken > 0 {
		s.backend.Logger.Info("took over leaderships, to spread them over the members", "groups", taken)
	}
}

func (b *balancer) groups() (groups []balance.Group) {
	for _, g := range b.server.backend.Node.Groups() {
		about := balance.Group{ID: g.ID(), Leader: g.Leader()}
		for _, m := range g.Membership().Voters {
			about.Voters = append(about.Voters, m.ID)
		}
		groups = append(groups, about)
	}
	return groups
}

func (b *balancer) members() balance.Members {
	up := map[uint64]bool{b.server.backend.Config.Node.ID: true}
	for _, p := range b.server.backend.Node.Peers() {
		up[p.ID] = p.Connected && p.Heard
	}
	ranks := map[uint64]balance.Rank{}
	for _, m := range b.server.backend.Config.Members {
		switch m.Leads {
		case config.LeadsPreferred:
			ranks[m.ID] = balance.Preferred
		case config.LeadsSpared:
			ranks[m.ID] = balance.Spared
		}
	}
	return balance.Members{Rank: ranks, Up: func(id uint64) bool { return up[id] }}
}
