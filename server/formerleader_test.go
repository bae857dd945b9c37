package server_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// faultyCluster has default settings, virtual time, and member 1 as its preferred leader.
type faultyCluster struct {
	*testing.T
	servers map[uint64]*server.Server
	// calls receives the context of each call of the WhileLeader function.
	calls chan context.Context
	// cleanupTime is how long such a call continues after its cancellation, in nanoseconds.
	cleanupTime atomic.Int64
}

func withFaultyCluster(t *testing.T, size uint64, test func(*faultyCluster)) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := &faultyCluster{T: t, servers: map[uint64]*server.Server{}, calls: make(chan context.Context, 100)}
		service := server.Typed(func() *byteCount { return new(byteCount) }, countBytes).
			WhileLeader(func(ctx context.Context, _ statemachine.Caller) {
				c.calls <- ctx
				<-ctx.Done()
				time.Sleep(time.Duration(c.cleanupTime.Load()))
			})
		var members []config.Member
		for i := range size {
			members = append(members, config.Member{ID: i + 1, Peer: nettest.Address(t), Client: nettest.Address(t), Admin: nettest.Address(t)})
		}
		members[0].Leads = config.LeadsPreferred
		for _, m := range members {
			cfg := config.Default()
			cfg.Cluster.ID, cfg.Members, cfg.Node, cfg.Log.Segment = "test", members, config.Node{ID: m.ID, Data: t.TempDir()}, 4<<20
			host := nettest.Network(t).Host(m.ID, m.Peer)
			s, err := server.OpenWith(cfg, service, server.Options{Dialer: host, PeerListener: nettest.ListenAt(t, m.Peer),
				ClientListener: nettest.ListenAt(t, m.Client), AdminListener: nettest.ListenAt(t, m.Admin)})
			c.must(err)
			t.Cleanup(func() { _ = s.Close() })
			c.servers[m.ID] = s
		}
		time.Sleep(15 * time.Second)
		c.within(0, "member 1 leads", c.servers[1].IsLeader)
		for len(c.calls) > 1 {
			<-c.calls
		}
		c.must(c.write(1, 1))
		defer c.heal()
		test(c)
	})
}

func (c *faultyCluster) inject(f func(memnet.Packet) bool) { nettest.Network(c.T).Drop(f) }
func (c *faultyCluster) heal()                             { c.inject(nil) }
func (c *faultyCluster) group(id uint64) *node.Group       { return c.servers[id].Node().Group(1) }
func (c *faultyCluster) hasNewLeader() bool {
	return c.servers[2].IsLeader() || c.servers[3].IsLeader()
}

func (c *faultyCluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *faultyCluster) write(id uint64, bytes int) error {
	ctx, cancel := context.WithTimeout(c.Context(), 500*time.Millisecond)
	defer cancel()
	_, err := countBytes.Call(ctx, c.servers[id], make([]byte, bytes))
	return err
}

func (c *faultyCluster) within(limit time.Duration, what string, condition func() bool) {
	c.Helper()
	for start := time.Now(); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) >= limit {
			c.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
	}
}

// forbidElections returns a function that fails the test if the term has changed meanwhile.
func (c *faultyCluster) forbidElections() (check func()) {
	before := c.group(2).Status().Term
	return func() {
		if term := c.group(2).Status().Term; term != before {
			c.Errorf("term changed from %d to %d, want no election", before, term)
		}
	}
}

func TestLeaderWhoseLargePacketsAreLostStepsDown(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		c.inject(func(p memnet.Packet) bool { return p.Involves(1) && p.IsLarge() })
		_ = c.write(1, 3000)
		c.within(9*time.Second, "writes resume", func() bool { return c.write(2, 1) == nil })
		defer c.forbidElections()()
		time.Sleep(30 * time.Second) // member 1 has caught up, but avoids leading
		for range 150 {              // now it cannot catch up, and must not block writes with a transfer
			c.must(c.write(2, 3000))
			time.Sleep(400 * time.Millisecond)
		}
	})
}

func TestLeaderWithSlowLinksStaysAndReportsTheStall(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		defer c.forbidElections()()
		c.inject(func(p memnet.Packet) bool {
			time.Sleep(time.Duration(len(p.Data)) * 20 * time.Microsecond)
			return false
		})
		_ = c.write(1, 1_000_000)
		g := c.group(1)
		c.within(16*time.Second, "a stall", func() bool { return g.Status().CommitStall > 15 && private.Of(g).CommitError() != "" })
		c.must(g.Ready())
		c.within(10*time.Second, "the stall ends", func() bool { return g.Status().CommitStall == 0 })
	})
}

func TestLeaderThatReceivesNothingIsReplaced(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		ctx := <-c.calls
		c.inject(func(p memnet.Packet) bool { return p.To == 1 })
		c.within(time.Second, "another member leads", c.hasNewLeader)
		if c.servers[1].IsLeader() || ctx.Err() == nil {
			c.Error("member 1 still acts as the leader")
		}
	})
}

func TestWhileLeaderRestartsWhenTheQuorumReturns(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		defer c.forbidElections()()
		ctx := <-c.calls
		c.inject(func(memnet.Packet) bool { return true })
		c.within(500*time.Millisecond, "the call is canceled", func() bool { return ctx.Err() != nil })
		c.heal()
		c.within(300*time.Millisecond, "the next call starts", func() bool { return len(c.calls) == 1 })
		_, err := countBytes.Call(<-c.calls, c.servers[1], nil)
		c.must(err)
		time.Sleep(3 * time.Second)
		c.must(c.servers[1].Node().Close())
		if c.servers[1].IsLeader() {
			c.Error("IsLeader = true after Close, want false")
		}
	})
}

func TestWhileLeaderCallsOfOneTermDoNotOverlap(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		ctx := <-c.calls
		c.cleanupTime.Store(int64(time.Second))
		defer c.cleanupTime.Store(0)
		c.inject(func(memnet.Packet) bool { return true })
		<-ctx.Done()
		canceledAt := time.Now()
		c.heal()
		c.within(2*time.Second, "the next call starts", func() bool { return len(c.calls) == 1 })
		if after := time.Since(canceledAt); after < time.Second {
			c.Errorf("the next call started after %v, before the previous one returned", after)
		}
	})
}

func TestWritesOfWhileLeaderAreBoundToItsTerm(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		ctx, s := context.WithoutCancel(<-c.calls), c.servers[1]
		for _, leader := range []uint64{2, 1} {
			c.must(c.group(1).TransferLeadership(c.Context(), leader))
			_, direct := countBytes.Call(ctx, s, nil)
			_, inSession := countBytes.Call(ctx, s.Session(), nil)
			_, started := countBytes.Start(ctx, s, nil)(c.Context())
			for i, err := range []error{direct, inSession, started} {
				if _, ok := errors.AsType[*node.NotLeaderError](err); !ok {
					c.Errorf("leader %d, write %d: got %v, want NotLeaderError", leader, i, err)
				}
			}
		}
	})
}

func TestPreferredMemberNeedsAQuorum(t *testing.T) {
	withFaultyCluster(t, 5, func(c *faultyCluster) {
		c.must(c.group(2).TransferLeadership(c.Context(), 2))
		defer c.forbidElections()()
		c.inject(func(p memnet.Packet) bool { return p.Involves(1) && max(p.From, p.To) > 2 })
		time.Sleep(30 * time.Second)
	})
}

func TestSilentFollowerDoesNotSlowALaterFailover(t *testing.T) {
	withFaultyCluster(t, 3, func(c *faultyCluster) {
		ctx := <-c.calls
		c.inject(func(p memnet.Packet) bool { return p.Involves(3) })
		time.Sleep(450 * time.Millisecond)
		c.heal()
		time.Sleep(10 * time.Second)
		c.inject(func(p memnet.Packet) bool { return p.Involves(1) })
		c.within(600*time.Millisecond, "member 1 is replaced", func() bool { return c.hasNewLeader() && ctx.Err() != nil })
	})
}
