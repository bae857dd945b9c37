package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// rejectingDialer rejects and counts the dials to one address.
type rejectingDialer struct {
	client.Dialer
	blocked string
	dials   atomic.Int64
}

func (f *rejectingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if address != f.blocked {
		return f.Dialer.DialContext(ctx, network, address)
	}
	f.dials.Add(1)
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
}

func TestUnreachableLeaderIsRarelyDialed(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		network := &rejectingDialer{Dialer: nettest.Dialer(t), blocked: nettest.Address(t)}
		follower := serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Leader: network.blocked, Payload: request.Payload}
		})
		c := openWith(t, client.Options{Dialer: network, Addresses: []string{follower.address}})

		const writes = 1000
		start := time.Now()
		for range writes {
			if _, err := c.Write(t.Context(), []byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		if dials := network.dials.Load(); dials > writes/20 {
			t.Errorf("%d writes dialed the unreachable leader %d times, and waited for %v", writes, dials, time.Since(start))
		}
	})
}
