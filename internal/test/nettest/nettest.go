// Package nettest selects a test's network: an in-memory network inside [Virtual], and loopback otherwise. This lets tests in
// virtual time and tests on real sockets share their helpers.
//
// In virtual time, retry loops must sleep and load generators must await responses, or the clock stops. Waiting for a mutex or a real
// socket stops it too; the stack dump at -timeout shows where. Inject faults with the Drop method of [Network]'s result. In a
// servertest cluster, a node's host is its ID.
package nettest

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/porttest"
)

// networks maps each test that runs inside Virtual to its *memnet.Network.
var networks sync.Map

// Virtual runs a test on the virtual clock of testing/synctest, with its own in-memory network. The clock advances only when all
// goroutines of the test are blocked, so the result does not depend on CPU or disk speed.
func Virtual(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, new(memnet.Network))
		t.Cleanup(func() {
			// The clock stops when the test returns, and goroutines that are still blocked count as leaks. Let pending close
			// notifications arrive first.
			Network(t).Drop(nil)
			time.Sleep(time.Second)
			networks.Delete(t)
		})
		test(t)
	})
}

// Network returns the network of a test that runs inside [Virtual], and nil otherwise.
func Network(t testing.TB) *memnet.Network {
	n, _ := networks.Load(t)
	network, _ := n.(*memnet.Network)
	return network
}

// IsVirtual reports whether a test runs inside [Virtual].
func IsVirtual(t testing.TB) bool { return Network(t) != nil }

// Address reserves an address for the test. Dialing it fails until the test listens on it.
func Address(t testing.TB) string {
	t.Helper()
	if n := Network(t); n != nil {
		return n.Address()
	}
	return porttest.Address(t)
}

// Listen listens on a new address. The caller closes the listener.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	return ListenAt(t, Address(t))
}

// ListenAt listens on an address returned by [Address]. The caller closes the listener.
func ListenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if n := Network(t); n != nil {
		listen = n.Listen
	}
	l, err := listen(address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Dialer returns the dialer for the test's network. For loopback it returns nil, which selects the default dialer.
func Dialer(t testing.TB) dial.Dialer {
	if n := Network(t); n != nil {
		return n
	}
	return nil
}

// Dial connects to an address. The caller closes the connection.
func Dial(t testing.TB, address string) (net.Conn, error) {
	return dial.Or(Dialer(t)).DialContext(t.Context(), "tcp", address)
}
