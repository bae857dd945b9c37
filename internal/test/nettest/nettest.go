// Package nettest gives a test its network: the one in memory inside of [Virtual], and loopback elsewhere. So one set of
// helpers serves the tests on the virtual clock and the tests of real sockets.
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

// networks has the *memnet.Network of each test that runs inside of Virtual.
var networks sync.Map

// Virtual runs a test on the virtual clock of testing/synctest, with a network of its own in memory. The clock advances only
// when every goroutine of the test waits, so the speed of the machine and of its disk decides nothing.
func Virtual(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, new(memnet.Network))
		t.Cleanup(func() {
			// The clock stops when the test ends, and a goroutine that still waits then is a leak. First the ends of
			// connections have to arrive.
			time.Sleep(time.Second)
			networks.Delete(t)
		})
		test(t)
	})
}

func networkOf(t testing.TB) *memnet.Network {
	n, _ := networks.Load(t)
	network, _ := n.(*memnet.Network)
	return network
}

// IsVirtual reports whether a test runs inside of [Virtual].
func IsVirtual(t testing.TB) bool { return networkOf(t) != nil }

// Address returns an address that belongs to the test. Connections to it are refused until the test listens there.
func Address(t testing.TB) string {
	t.Helper()
	if n := networkOf(t); n != nil {
		return n.Address()
	}
	return porttest.Address(t)
}

// Listen listens at a new address. The caller closes the listener.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	return ListenAt(t, Address(t))
}

// ListenAt listens at an address that [Address] has returned. The caller closes the listener.
func ListenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if n := networkOf(t); n != nil {
		listen = n.Listen
	}
	l, err := listen(address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Dialer returns the dialer of the network of a test. It is nil for loopback, which is the default of clients and servers.
func Dialer(t testing.TB) dial.Dialer {
	if n := networkOf(t); n != nil {
		return n
	}
	return nil
}

// Dial connects to an address. The caller closes the connection.
func Dial(t testing.TB, address string) (net.Conn, error) {
	return dial.Or(Dialer(t)).DialContext(t.Context(), "tcp", address)
}
