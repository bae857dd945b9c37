// Package porttest reserves loopback addresses for tests that listen on them later, or repeatedly.
package porttest

import "testing"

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
