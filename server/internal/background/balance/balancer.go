package balance

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server/internal/request/backend"
)

const (
	Period       = 10 * time.Second // between two plans
	balanceMoves = 200              // at most, for one plan
	balanceTime  = 3 * time.Second  // for one leadership
	drainedFor   = 15 * time.Minute // a drained node asks for no leadership
)

// Balancer requests the leaderships that this node should have. Leadership moves only on request.
type Balancer struct {
	backend     *backend.Backend
	pausedUntil atomic.Int64 // in unix nanoseconds
	cancel      context.CancelFunc
	ended       sync.WaitGroup
}

// NewBalancer makes a balancer for the node of a backend.
func NewBalancer(b *backend.Backend) *Balancer {
	return &Balancer{backend: b, cancel: func() {}}
}

// Start begins to balance, if the configuration asks for it. The node is open.
func (b *Balancer) Start() {
	if !b.backend.Config.Raft.Balance {
		return
	}
	var ctx context.Context
	ctx, b.cancel = context.WithCancel(context.Background())
	b.ended.Go(func() {
		period := Period
		if b.backend.Config.Shards.Count > 0 {
			period = shardedPeriod
		}
		ticker := time.NewTicker(period)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				if failed := b.rebalance(ctx); failed {
					ticker.Reset(Period) // commands wait during each attempt
				} else {
					ticker.Reset(period)
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

// Stop ends the balancer and waits for it.
func (b *Balancer) Stop() {
	b.cancel()
	b.ended.Wait()
}

// Pause stops the requests for a while, after an operator has drained the node.
func (b *Balancer) Pause() { b.pausedUntil.Store(time.Now().Add(drainedFor).UnixNano()) }

// rebalance requests the leaderships that the plan gives this node. It moves one at a time, so that only one group
// waits for its new leader. It reports whether a transfer failed.
func (b *Balancer) rebalance(ctx context.Context) (failed bool) {
	taken := 0
	if b.backend.Node.DiskFull() { // it has just given its leaderships away
		return false
	}
	for _, move := range b.plan() {
		if taken == balanceMoves || ctx.Err() != nil || time.Now().UnixNano() < b.pausedUntil.Load() {
			break
		}
		g := b.backend.Node.Group(move.Group)
		if move.To != b.backend.Config.Node.ID || g == nil || g.Leader() != move.From || g.Ready() != nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, balanceTime)
		err := g.TransferLeadership(limited, move.To)
		cancel()
		if err != nil { // the next plan shows whether the move is still wanted
			b.backend.Logger.Debug("failed to acquire leadership for rebalancing", "group", move.Group, "from", move.From, "error", err)
			failed = true
			break
		}
		taken++
	}
	if taken > 0 {
		b.backend.Logger.Info("acquired leadership of groups to rebalance leaders", "groups", taken)
	}
	return failed
}

func (b *Balancer) groups() (groups []Group) {
	for _, g := range b.backend.Node.Groups() {
		about := Group{ID: g.ID(), Leader: g.Leader()}
		for _, m := range g.Membership().Voters {
			about.Voters = append(about.Voters, m.ID)
		}
		groups = append(groups, about)
	}
	return groups
}

func (b *Balancer) members() Members {
	n, self := b.backend.Node, b.backend.Config.Node.ID
	up := map[uint64]bool{self: !private.Of(n).AvoidsLeading(self)}
	for _, p := range n.Peers() {
		up[p.ID] = p.Connected && p.Heard && !private.Of(n).AvoidsLeading(p.ID)
	}
	ranks := map[uint64]Rank{}
	for _, m := range b.backend.Config.Members {
		switch m.Leads {
		case config.LeadsPreferred:
			ranks[m.ID] = Preferred
		case config.LeadsSpared:
			ranks[m.ID] = Spared
		}
	}
	return Members{Rank: ranks, Up: func(id uint64) bool { return up[id] }}
}
