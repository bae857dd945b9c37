package server_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// blockingDialer is a node's dialer that can block one address.
type blockingDialer struct {
	network server.Dialer

	mu      sync.Mutex
	blocked string
	conns   map[string][]net.Conn // by address
}

func newBlockingDialer(t *testing.T) *blockingDialer {
	return &blockingDialer{network: nettest.Dialer(t), conns: map[string][]net.Conn{}}
}

func (d *blockingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.network.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if address == d.blocked {
		return nil, errors.Join(errors.New("no route"), conn.Close())
	}
	d.conns[address] = append(d.conns[address], conn)
	return conn, nil
}

// block closes the connections to an address and rejects new ones; "" unblocks it.
func (d *blockingDialer) block(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocked = address
	for _, conn := range d.conns[address] {
		conn.Close()
	}
}

// partialPartition is a three-node cluster in which one follower and the leader cannot reach each other. Both reach the third node, so
// the leader does not change.
type partialPartition struct {
	leader, isolated, third *config.Config
	heal                    func()
}

func newPartialPartition(t *testing.T) partialPartition {
	t.Helper()
	configs := threeConfigs(t)
	var servers []*server.Server
	var dialers []*blockingDialer
	for _, cfg := range configs {
		cfg.Limits.RequestTimeout = config.Default().Limits.RequestTimeout
		d := newBlockingDialer(t)
		dialers = append(dialers, d)
		servers = append(servers, serveWith(t, cfg, counterService(), server.Options{Dialer: d}))
	}
	for _, s := range servers {
		awaitReady(t, s)
	}
	// For two election timeouts after its start, a node without a leader still expects one, and lets its clients wait.
	time.Sleep(2 * time.Duration(configs[0].Raft.ElectionTicks) * configs[0].Raft.Tick) // on the virtual clock

	leader := int(servers[0].Node().Group(1).Leader()) - 1
	isolated, third := (leader+1)%3, (leader+2)%3
	dialers[leader].block(configs[isolated].Self().Peer)
	dialers[isolated].block(configs[leader].Self().Peer)
	await(t, "the follower without the leader is not ready", func() bool {
		code, _ := get(t, configs[isolated], "/readyz")
		return code != http.StatusOK
	})
	if now := servers[third].Node().Group(1).Leader(); now != configs[leader].Node.ID {
		t.Fatalf("leader = %d, want %d", now, configs[leader].Node.ID)
	}
	return partialPartition{configs[leader], configs[isolated], configs[third], func() {
		dialers[leader].block("")
		dialers[isolated].block("")
	}}
}

// Only the node that cannot reach the leader fails its readiness probe.
func TestPartitionedFollowerIsNotReady(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newPartialPartition(t)
		if code, reason := get(t, p.isolated, "/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(reason, "no leader") {
			t.Errorf("/readyz of the node without the leader: %d %q", code, reason)
		}
		for _, cfg := range []*config.Config{p.leader, p.third} {
			if code, reason := get(t, cfg, "/readyz"); code != http.StatusOK {
				t.Errorf("/readyz of node %d: %d %q", cfg.Node.ID, code, reason)
			}
		}
		p.heal()
		await(t, "the node is ready again", func() bool {
			code, _ := get(t, p.isolated, "/readyz")
			return code == http.StatusOK
		})
	})
}

// The Go client immediately fails over from a node that cannot reach the leader, even for a write that must not be applied twice.
func TestClientFailsOverFromPartitionedFollower(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newPartialPartition(t)
		open := func() *client.Client { return openClient(t, p.isolated.Self().Client, p.third.Self().Client) }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // on the virtual clock
		defer cancel()
		if r, err := open().Write(ctx, client.Command("incr")); err != nil || string(r.Answer) != ":1\r\n" {
			t.Fatalf("write: %q, %v", r.Answer, err)
		}
		if r, err := open().Read(ctx, client.Command("get")); err != nil || string(r.Answer) != ":1\r\n" {
			t.Errorf("read: %q, %v", r.Answer, err)
		}
		if _, err := open().OpenSession(ctx); err != nil {
			t.Errorf("session: %v", err)
		}
	})
}

// A client whose only address is a partitioned follower can still do stale reads. Its writes fail as not applied.
func TestClientWithOnlyAPartitionedFollower(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newPartialPartition(t)
		c := openClient(t, p.isolated.Self().Client)
		if _, err := c.Group(1).Read(t.Context(), client.Command("get"), client.Stale(0)); err != nil {
			t.Errorf("stale read: %v", err)
		}
		if _, err := c.Write(t.Context(), client.Command("incr")); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("Write = %v, want ErrUnavailable with a known outcome", err)
		}
		redis := dial(t, p.isolated)
		if redis.send("incr\r\n"); !strings.HasPrefix(redis.line(), "-CLUSTERDOWN") {
			t.Error("the Redis client did not get CLUSTERDOWN")
		}
		p.heal()
		if r, err := c.Write(t.Context(), client.Command("incr")); err != nil || string(r.Answer) != ":1\r\n" {
			t.Errorf("write after healing: %q, %v", r.Answer, err)
		}
	})
}
