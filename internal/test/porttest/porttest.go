// Package porttest reserves loopback addresses for tests that listen on them later, or repeatedly.
package porttest

import (
	"net"
	"testing"

	"github.com/connectraft/connect/internal/test/waittest"
)

// Address reserves a loopback address for the test. While the test runs, the kernel does not give the
// port to processes that ask for any free port, as the tests of other packages do at the same time. The
// test can bind the port explicitly any number of times; while nothing listens, connections are refused.
func Address(t testing.TB) string {
	t.Helper()
	address, release, err := hold()
	if err != nil {
		t.Fatalf("porttest: hold a port: %v", err)
	}
	t.Cleanup(func() {
		if err := release(); err != nil {
			t.Errorf("porttest: release %s: %v", address, err)
		}
	})
	return address
}

// Reserve is like [Address], for programs other than tests. The reservation lasts until release is called or the process exits.
func Reserve() (address string, release func() error, _ error) { return hold() }

// Addresses reserves count different addresses; see Address.
func Addresses(t testing.TB, count int) []string {
	t.Helper()
	addresses := make([]string, count)
	for i := range addresses {
		addresses[i] = Address(t)
	}
	return addresses
}

// AwaitClosed waits until nothing listens on addresses that [Address] has reserved. A listener outlives its Close in the child that a
// parallel test has just forked, until that child calls exec. Meanwhile its port accepts connections, and cannot be bound again.
func AwaitClosed(t testing.TB, addresses ...string) {
	t.Helper()
	for _, address := range addresses {
		isClosed := func() bool {
			conn, err := net.Dial("tcp", address)
			if err == nil {
				_ = conn.Close()
			}
			return err != nil
		}
		if err := waittest.Until(func() string { return address + " accepts connections" }, isClosed); err != nil {
			t.Fatalf("porttest: %v", err)
		}
	}
}
