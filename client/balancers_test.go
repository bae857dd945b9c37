package client_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
)

// randomBalancers is the dialer of one client. Every address is a load balancer that selects a random node, and the nodes' own
// addresses are unreachable.
type randomBalancers struct {
	cluster *mockCluster
	mu      sync.Mutex
	random  *rand.Rand
}

func (b *randomBalancers) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if slices.Contains(b.cluster.addresses, address) {
		return silentBackend(ctx)
	}

	b.mu.Lock()
	address = b.cluster.addresses[b.random.IntN(len(b.cluster.addresses))]
	b.mu.Unlock()
	return b.cluster.DialContext(ctx, network, address)
}

// A frozen follower stays in the rotation of both balancers. A client must not wait until a login on it times out, which takes 15 s.
func TestTwoBalancersLeaveAFrozenNode(t *testing.T) {
	clients := fulltest.Count(150, 1200)
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		freezeAt := time.Now().Add(5 * time.Second)
		time.AfterFunc(time.Until(freezeAt), func() { m.change(func() { m.nodes[2].isSilent = true }) })

		waits := make([]time.Duration, clients)
		var calls sync.WaitGroup
		for i := range clients {
			c := openWith(t, client.Options{Addresses: []string{"zone-a:1", "zone-b:1"}, Password: "x", Timeout: time.Minute,
				Dialer: &randomBalancers{cluster: m, random: rand.New(rand.NewPCG(uint64(i), 0))}})
			calls.Go(func() {
				for _, at := range []time.Time{time.Now(), freezeAt.Add(time.Millisecond)} {
					time.Sleep(time.Until(at))
					if _, err := c.Read(t.Context(), nil); err != nil {
						t.Error(err)
					}
					waits[i] = time.Since(at)
				}
			})
		}
		calls.Wait()

		longest := slices.Max(waits)
		if t.Logf("the longest wait was %v", longest); longest < time.Second || longest >= 15*time.Second {
			t.Errorf("the longest wait was %v, want at least 1s, and less than 15s", longest)
		}
	})
}

// loginCounter is a connection that counts the logins that are written to it.
type loginCounter struct {
	net.Conn
	logins *atomic.Int32
}

func (c loginCounter) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("secret")) {
		c.logins.Add(1)
	}
	return c.Conn.Write(b)
}

// stallingAliases is a dialer for which every address is another name of node 1. It completes no dial before resumeAt.
type stallingAliases struct {
	cluster  *mockCluster
	resumeAt atomic.Pointer[time.Time]
	logins   atomic.Int32
}

func (s *stallingAliases) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	select {
	case <-time.After(time.Until(*s.resumeAt.Load())):
	case <-ctx.Done():
	}

	conn, err := s.cluster.DialContext(ctx, network, s.cluster.addresses[0])
	if err != nil {
		return nil, err
	}
	return loginCounter{conn, &s.logins}, nil
}

// A client cannot distinguish a node's second name from a load balancer, so it opens several connections during a stall.
func TestNodesListedByOtherNamesGetOneLoginEach(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		dialer := &stallingAliases{cluster: m}
		dialer.resumeAt.Store(new(time.Now()))
		c := openWith(t, client.Options{Addresses: []string{"a:1", "b:1"}, Password: "secret", Timeout: time.Minute, Dialer: dialer})
		mustCall(t, c, command("before"))
		time.Sleep(time.Second)

		const stall = 5 * time.Second
		dialer.logins.Store(0)
		dialer.resumeAt.Store(new(time.Now().Add(stall)))
		m.change(func() { m.nodes[1].isSilent = true })
		time.AfterFunc(stall-time.Millisecond, func() { m.change(func() { m.nodes[1].isSilent = false }) })
		mustCall(t, c, command("during the stall"))
		time.Sleep(stall)

		if got := dialer.logins.Load(); got > 2 {
			t.Errorf("%d logins at two addresses", got)
		}
	})
}
