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
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// lossyDialer makes connections that lose all data in both directions once isLost returns true for their address.
type lossyDialer struct {
	network server.Dialer
	resolve func(address string) string // nil = unchanged
	isLost  func(address string) bool
}

type lossyConn struct {
	net.Conn
	isLost func() bool
}

func (d lossyDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.resolve != nil {
		address = d.resolve(address)
	}
	conn, err := d.network.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return lossyConn{conn, func() bool { return d.isLost(address) }}, nil
}

func (c lossyConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.isLost() {
			return n, err
		}
	}
}

func (c lossyConn) Write(b []byte) (int, error) {
	if c.isLost() {
		return len(b), nil
	}
	return c.Conn.Write(b)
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
	var failed atomic.Int64 // index of the failed node, plus one
	var servers []*server.Server
	for i, cfg := range configs {
		cfg.Raft.Balance = false
		if test.shards > 0 {
			cfg.Shards.Count, cfg.Shards.Replicas = test.shards, 3
		}
		dialer := lossyDialer{network: nettest.Dialer(t), isLost: func(address string) bool {
			f := int(failed.Load()) - 1
			return f >= 0 && (f == i || address == configs[f].Self().Peer)
		}}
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
		o := client.Options{Addresses: addresses}
		dialer := lossyDialer{network: nettest.Dialer(t), isLost: func(address string) bool {
			return test.isSilent && failed.Load() != 0 && address == addresses[0]
		}}
		if test.isBalanced {
			var dials atomic.Int64
			o.Addresses = []string{"balancer:1"}
			dialer.resolve = func(address string) string {
				if slices.Contains(addresses, address) {
					return "127.0.0.1:1" // the client cannot reach the nodes directly
				}
				return addresses[(dials.Add(1)-1)%3]
			}
		}
		o.Dialer = dialer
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

	failed.Store(int64(leader + 1))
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
