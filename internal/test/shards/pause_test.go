package shards

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// longestPause returns the highest latency of a write followed by a read, through any node, while change runs.
func (c forwarding) longestPause(change func()) time.Duration {
	var mu sync.Mutex
	var longest time.Duration
	var callers sync.WaitGroup
	var done atomic.Bool
	for _, s := range c.Servers {
		callers.Go(func() {
			for !done.Load() {
				started := time.Now()
				if _, err := increment.Call(c.t.Context(), s, "k"); err != nil {
					c.t.Error(err)
				}
				if _, err := get.Call(c.t.Context(), s, "k"); err != nil {
					c.t.Error(err)
				}
				mu.Lock()
				longest = max(longest, time.Since(started))
				mu.Unlock()
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	change()
	done.Store(true)
	callers.Wait()
	return longest
}

// The pause is longest on the node without a replica, which learns of a new leader by gossip. All times are virtual.
func TestMovePausesNoLongerThanLeaderTransfer(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t, func(cfg *config.Config) { cfg.Raft.Balance = false })
		tick := config.Default().Raft.Tick
		time.Sleep(3 * time.Second) // a new planner waits this long
		transfer := c.longestPause(func() {
			for i := range time.Duration(30) {
				g := c.Servers[0].Node().Group(shard.FirstGroup)
				noError(t, g.TransferLeadership(t.Context(), g.Leader()%3+1))
				time.Sleep(time.Until(time.Now().Truncate(tick).Add(4*tick + i%10*tick/10))) // covers each part of a tick
			}
		})
		move := c.longestPause(func() {
			for range 4 {
				leader := c.dispatcher().Leader()
				n := c.Servers[leader-1].Node()
				noError(t, private.Of(n).Decommission(t.Context(), leader, true))
				c.await("the eviction", func() bool { return n.Group(shard.FirstGroup) == nil })
				noError(t, private.Of(n).Decommission(t.Context(), leader, false))
			}
		})
		t.Logf("longest pause: %v during transfers, %v during moves", transfer, move)
		if move.Round(tick) > transfer.Round(tick) {
			t.Error("a move paused for more ticks than a transfer")
		}
	})
}
