package server_test

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// balancingDialer connects to its addresses in turn, like a load balancer. They cannot be reached directly.
type balancingDialer struct {
	server.Dialer
	addresses []string
	dials     atomic.Int64
}

func (d *balancingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if slices.Contains(d.addresses, address) {
		return d.Dialer.DialContext(ctx, network, "127.0.0.1:1")
	}
	return d.Dialer.DialContext(ctx, network, d.addresses[int(d.dials.Add(1)-1)%len(d.addresses)])
}

// The leader is silently partitioned from its peers, and in some cases from its clients. Writes, reads and watches must resume soon after
// the election.
func TestClientFollowsALeaderChange(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, test := range []leaderChange{
		{}, {isSilent: true}, {isBalanced: true}, {isSilent: true, isBalanced: true}, {shards: 1}, {isSilent: true, shards: 1},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) { nettest.Virtual(t, test.run) })
	}
}

type leaderChange struct {
	isSilent, isBalanced bool
	shards               int
}

func (test leaderChange) run(t *testing.T) {
	b, configs := newBoardService(), threeConfigs(t)
	group := uint64(1)
	if test.shards > 0 {
		group, b.pin, b.note = shard.FirstGroup, b.pin.Key("Key"), b.note.Key()
	}
	network := nettest.Network(t)
	var servers []*server.Server
	for _, cfg := range configs {
		cfg.Raft.Balance = false
		if test.shards > 0 {
			cfg.Shards.Count, cfg.Shards.Replicas = test.shards, 3
		}
		dialer := network.Host(cfg.Node.ID, cfg.Self().Peer, cfg.Self().Client)
		servers = append(servers, serveWith(t, cfg, b.service(), server.Options{Dialer: dialer}))
	}
	for _, s := range servers {
		awaitReady(t, s)
	}
	time.Sleep(5 * time.Second)
	leaderAt := func(i int) int { return int(private.Of(servers[i].Node()).ClientGroup(group).Leader()) - 1 }
	leader := leaderAt(0)

	addresses := clientAddresses(configs, leader)
	open := func() *client.Client {
		o := client.Options{Addresses: addresses, Dialer: network}
		if test.isBalanced {
			o.Addresses, o.Dialer = []string{"balancer:1"}, &balancingDialer{Dialer: network, addresses: addresses}
		}
		return openClientWith(t, o)
	}
	writer, reader := open(), open()
	b.set(t, writer, "a", "one")
	if _, err := b.note.Call(t.Context(), reader, "a"); err != nil {
		t.Fatal(err)
	}
	watch := startConsumer(t, b.note.Watch(t.Context(), open(), "a"))
	watch.expect("one", nil)
	time.Sleep(time.Second)

	network.Drop(func(p memnet.Packet) bool {
		isCut := p.Involves(uint64(leader+1)) && (p.IsPeer() || test.isSilent)
		return isCut && len(p.Data) > 0 // dials still succeed, as they do through a proxy
	})
	var elected time.Time
	timeout := time.Now().Add(time.Second) // the nodes report no leader from then on
	var all sync.WaitGroup
	ended := make([]time.Time, 2)
	for i, operation := range []func() error{
		func() error { _, err := b.pin.Call(t.Context(), writer, pin{"a", "two"}); return err },
		func() error { _, err := b.note.Call(t.Context(), reader, "a"); return err },
	} {
		all.Go(func() {
			if err := operation(); err != nil {
				t.Error(err)
			}
			ended[i] = time.Now()
		})
	}
	for end := time.Now().Add(waitMax); elected.IsZero() && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if now := leaderAt((leader + 1) % 3); now >= 0 && now != leader {
			elected = time.Now()
		}
	}
	all.Wait()
	for i, end := range ended {
		if delay := end.Sub(elected); delay > 700*time.Millisecond {
			t.Errorf("operation %d ended %v after the election, want at most 700ms", i, delay)
		}
	}
	// A slow election makes the watch report the outage, and then repeat its result.
	for got, _ := watch.next(); got != "two"; got, _ = watch.next() {
	}
	backoff := min(3*max(0, elected.Sub(timeout)), 1500*time.Millisecond) // of a watch that all nodes have rejected
	if delay := time.Since(elected); delay > 700*time.Millisecond+backoff {
		t.Errorf("the watch continued %v after the election", delay)
	}
	t.Logf("after the election: write %v, read %v, watch %v", ended[0].Sub(elected), ended[1].Sub(elected), time.Since(elected))
}

// Retain lets the board run on a sharded cluster.
func (s *board) Retain(owns func(string) bool) {
	s.Notes.DeleteFunc(func(key, _ string) bool { return !owns(key) })
}

func TestLeaderProbe(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		for i, cfg := range configs {
			awaitReady(t, servers[i])
			c, status := frames(t, cfg.Self().Client), servers[i].Node().Group(1).Status()
			for _, want := range []wire.View{{Group: 1, Term: status.Term, Leader: status.Leader}, {Group: 99}} {
				want.Node, want.Address = cfg.Node.ID, cfg.Self().Client
				reply := c.do(wire.LeaderProbe(0, want.Group))
				if got, ok := wire.ParseView(&reply); !ok || !reflect.DeepEqual(got, want) {
					t.Errorf("got %+v, %v, want %+v", got, ok, want)
				}
			}
		}
	})
}
