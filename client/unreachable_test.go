package client_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// lossy is a network in which dials to some addresses hang, as if the machine were powered off.
type lossy struct {
	client.Dialer
	off sync.Map // by address
}

// cutOff makes all further dials to address hang, and returns the address.
func (n *lossy) cutOff(address string) string {
	n.off.Store(address, true)
	return address
}

func (n *lossy) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if _, isOff := n.off.Load(address); isOff {
		<-ctx.Done()
	}
	return n.Dialer.DialContext(ctx, network, address)
}

// The first address belongs to a machine that is powered off. The concurrent requests would time out if each dialed it in turn.
func TestUnreachableNodeLeavesTimeForOthers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		network := &lossy{Dialer: nettest.Dialer(t)}
		c := openWith(t, client.Options{Dialer: network, Timeout: 8 * time.Second, // a dial times out after 2 s
			Addresses: []string{network.cutOff(nettest.Address(t)), serve(t, echo).address}})
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				if _, err := c.Write(t.Context(), []byte("x")); err != nil {
					t.Errorf("Write with one of two nodes running: %v", err)
				}
			})
		}
		all.Wait()
	})
}

// The other nodes can reach the leader, but the client cannot. It sends its requests through a follower, and does not keep
// redialing the leader.
func TestUnreachableLeaderHint(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		network := &lossy{Dialer: nettest.Dialer(t)}
		leader := network.cutOff(nettest.Address(t))
		follower := serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Leader: leader, Payload: request.Payload}
		})
		c := openWith(t, client.Options{Dialer: network, Timeout: 4 * time.Second, Addresses: []string{follower.address}})
		const writes, dial = 60, time.Second
		start := time.Now()
		for range writes {
			if _, err := c.Write(t.Context(), []byte("x")); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(start); took >= 2*dial {
			t.Errorf("%d writes took %v, want time for only one dial (%v)", writes, took, dial)
		}
	})
}

// A connected client is partitioned from the leader, which the other nodes still reach. One write is lost. Later writes go
// through a follower, and do not return to the dead connection.
func TestClientPartitionedFromLeader(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		defer l.Close()
		follower := serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Leader: l.Addr().String(), Payload: request.Payload}
		})
		network := &lossy{Dialer: nettest.Dialer(t)}
		// The timeout is long enough for the client to detect and record that the leader is silent.
		c := openWith(t, client.Options{Dialer: network, Timeout: waitMax, Addresses: []string{follower.address}})
		write := func() error {
			_, err := c.Write(t.Context(), []byte("x"))
			return err
		}
		var leader sync.WaitGroup
		leader.Go(func() { // responds to one request
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
			if wire.ReadPreamble(conn) == nil {
				if f, err := readRequest(conn); err == nil {
					_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
				}
			}
		})
		for range 2 {
			if err := write(); err != nil {
				t.Fatal(err)
			}
		}
		leader.Wait()
		network.cutOff(l.Addr().String())
		lost := 0
		for range 8 {
			if write() != nil {
				lost++
			}
		}
		if lost != 1 {
			t.Errorf("%d of 8 writes were lost, want the first", lost)
		}
	})
}
