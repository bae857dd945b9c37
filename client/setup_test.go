package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// passwordChecker is a node that hashes one password at a time, and remembers those that were right.
type passwordChecker struct {
	*node
	logins atomic.Int64
}

func servePasswords(t *testing.T, hashTime time.Duration) *passwordChecker {
	p, slot, known := new(passwordChecker), make(chan struct{}, 1), map[string]bool{}
	p.node = serve(t, func(_ int, request wire.Frame) wire.Frame {
		if request.IsLogin() {
			p.logins.Add(1)
			slot <- struct{}{}
			if !known[string(request.Payload)] {
				time.Sleep(hashTime)
			}
			known[string(request.Payload)] = true
			<-slot
		}
		return wire.Frame{}
	})
	return p
}

func TestSlowLoginIsCompleted(t *testing.T) {
	for hashTime, wantLogins := range map[time.Duration]int64{time.Second: 1, 10 * time.Second: 2} {
		nettest.Virtual(t, func(t *testing.T) {
			n := servePasswords(t, hashTime)
			c := openWith(t, client.Options{Addresses: []string{n.address}, Password: "x", Timeout: waitMax})

			start := time.Now()
			if _, err := c.Read(t.Context(), nil); err != nil {
				t.Error(err)
			}
			wantWithin(t, start, hashTime+10*time.Millisecond)
			if got := n.logins.Load(); got != wantLogins {
				t.Errorf("%d logins with a hash of %v, want %d", got, hashTime, wantLogins)
			}
		})
	}
}

// The last client waits twice as long as one login may take.
func TestManyClientsReachNodesThatCheckPasswords(t *testing.T) {
	const clients, hashTime = 200, 25 * time.Millisecond
	for _, nodes := range []int{1, 3} {
		nettest.Virtual(t, func(t *testing.T) {
			var addresses []string
			for range nodes {
				addresses = append(addresses, servePasswords(t, hashTime).address)
			}

			start := time.Now()
			var reads sync.WaitGroup
			for i := range clients {
				c := openWith(t, client.Options{Addresses: addresses, User: fmt.Sprint(i), Password: "x"})
				reads.Go(func() {
					if _, err := c.Read(t.Context(), nil); err != nil {
						t.Error(err)
					}
				})
			}
			reads.Wait()
			wantWithin(t, start, clients*hashTime+100*time.Millisecond)
		})
	}
}

// The first connection reaches a node that responds to probes, and falls silent when the login arrives.
func TestNodeThatFreezesDuringTheLoginIsLeft(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		balancer := serve(t, func(number int, _ wire.Frame) wire.Frame {
			if number == 1 {
				return wire.Frame{Status: noReply}
			}
			return wire.Frame{}
		})
		c := openWith(t, client.Options{Addresses: []string{balancer.address}, Password: "x", Timeout: waitMax})

		start := time.Now()
		if _, err := c.Read(t.Context(), nil); err != nil {
			t.Error(err)
		}
		wantWithin(t, start, 1250*time.Millisecond)
	})
}

// A canceled call does not count against its node, and no single call waits long enough to dial another.
func TestCanceledCallsLeaveANodeThatIsSilentDuringTheLogin(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		silent := serve(t, func(int, wire.Frame) wire.Frame { return wire.Frame{Status: noReply} })
		c := openWith(t, client.Options{Addresses: []string{silent.address, serve(t, echo).address}, Password: "x"})

		var err error
		for range 6 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(100*time.Millisecond, cancel)
			_, err = c.Read(ctx, nil)
		}
		if err != nil {
			t.Errorf("the read after half a second returned %v", err)
		}
	})
}
