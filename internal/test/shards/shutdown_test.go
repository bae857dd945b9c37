package shards

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
)

func TestStoppingAllNodesCausesNoElectionStorm(t *testing.T) {
	t.Parallel()
	drain := func(s *server.Server) error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		return s.Node().Drain(ctx)
	}
	for name, stop := range map[string]func(*server.Server) error{"close": (*server.Server).Close, "drain": drain} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := start(t, counterService(), 3, 8, driftTicks)
				c.incrementEachShard(1)
				events := c.Servers[0].Node().Subscribe(10000)
				var stopping sync.WaitGroup
				for _, s := range c.Servers {
					stopping.Go(func() { _ = stop(s) }) // a drain fails if no other node can lead
				}
				stopping.Wait()
				events.Close()
				leaders := map[uint64]int{}
				for e := range events.C {
					if e.Kind == node.LeaderChanged && e.Peer != 0 {
						leaders[e.Group]++
					}
				}
				// A transfer may start before the shutdown announcements arrive, and a node may have finished its drain.
				for group, count := range leaders {
					if count > 3 {
						t.Errorf("group %d had %d leader changes, want at most 3", group, count)
					}
				}
			})
		})
	}
}

func TestLeadershipAvoidsAStoppingNode(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 3, 6, driftTicks)
		c.incrementEachShard(1)
		stopping := c.Servers[1].Node()
		private.Of(stopping).AnnounceShutdown()
		if err := stopping.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.await("the announcement", func() bool { return private.Of(c.Servers[0].Node()).AvoidsLeading(2) })
		c.Kill(2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.await("node 1 to lead", func() bool {
			_ = c.Servers[0].Node().Group(1).TransferLeadership(ctx, 1)
			return c.Servers[0].IsLeader()
		})
		ctx, cancel = context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := c.Servers[0].Node().Drain(ctx); err == nil || !c.Servers[0].IsLeader() {
			t.Errorf("the leadership went to the stopping node; Drain returned %v", err)
		}
	})
}
