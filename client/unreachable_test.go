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

// lossy is a network with addresses at which connections are neither accepted nor refused, as at that of a machine that is off.
type lossy struct {
	client.Dialer
	off sync.Map // by address
}

// cutOff leaves all further connections to an address without an answer, and returns the address.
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

// TestUnreachableNodeLeavesTimeForOthers names first a node whose machine is off, and makes more requests
// at once than there is time to dial it for one after the other.
func TestUnreachableNodeLeavesTimeForOthers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		network := &lossy{Dialer: nettest.Dialer(t)}
		c := openWith(t, client.Options{Dialer: network, Timeout: 8 * time.Second, // of which a dial takes 2
			Addresses: []string{network.cutOff(nettest.Address(t)), serve(t, echo).address}})
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				if _, err := c.Write(t.Context(), []byte("x")); err != nil {
					t.Errorf("one of two nodes runs: %v", err)
				}
			})
		}
		all.Wait()
	})
}

// TestHintAtAnUnreachableLeader has a leader that the other nodes reach and this client does not. Its
// requests go through another node, and do not find that out again with every second one.
func TestHintAtAnUnreachableLeader(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		network := &lossy{Dialer: nettest.Dialer(t)}
		leader := network.cutOff(nettest.Address(t))
		follower := serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Leader: leader, Payload: request.Payload}
		})
		c := openWith(t, client.Options{Dialer: network, Timeout: 4 * time.Second, Addresses: []string{follower.address}})
		const writes, dial = 60, time.Second
		begun := time.Now()
		for range writes {
			if _, err := c.Write(t.Context(), []byte("x")); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(begun); took >= 2*dial {
			t.Errorf("%d writes took %v, of which one dial takes %v", writes, took, dial)
		}
	})
}

// TestLeaderThatIsCutOff has a client lose the way to the leader while it is connected; the other nodes
// still have theirs. One write is lost on the way. What follows goes through another node, and does not
// end up on the dead connection again and again.
func TestLeaderThatIsCutOff(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		defer l.Close()
		follower := serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Leader: l.Addr().String(), Payload: request.Payload}
		})
		network := &lossy{Dialer: nettest.Dialer(t)}
		// A write has the time to end because the leader is silent, which is what the client remembers.
		c := openWith(t, client.Options{Dialer: network, Timeout: waitMax, Addresses: []string{follower.address}})
		write := func() error {
			_, err := c.Write(t.Context(), []byte("x"))
			return err
		}
		var leader sync.WaitGroup
		leader.Go(func() { // answers one request
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
			if wire.ReadPreamble(conn) == nil {
				if f, err := wire.ReadFrame(conn, 1<<20); err == nil {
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
