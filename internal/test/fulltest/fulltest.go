// Package fulltest keeps go test ./... short, and independent of the host. Tests that are expensive or need more than Go, bash, a
// temporary directory and loopback run fewer seeds, or are skipped, unless -run selects them or the environment has CONNECT_TESTS=full.
//
// scripts/prove.sh always sets that variable. .ci/run repeats the tests that Only has skipped, which it recognizes
// by the message, and the Test functions that mention Count. Call Count from those, not from their helpers.
//
// If such a test skips itself because the host lacks something, the script fails, so that no test drops out unnoticed. The exception is
// a reason that starts with "requires root", if .ci/run runs as another user.
package fulltest

import (
	"flag"
	"os"
	"testing"

	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

func isFull() bool {
	return os.Getenv("CONNECT_TESTS") == "full" || flag.Lookup("test.run").Value.String() != ""
}

// Count returns the number of seeds, rounds or items to use: full in a full run, and otherwise short.
func Count[N int | uint64](short, full N) N {
	if isFull() {
		return full
	}
	return short
}

// Only skips the test, except in a full run. Use it for a test that cannot be made smaller, that observes the kernel, or that
// calls a program other than Go, bash and our own.
func Only(t testing.TB) {
	t.Helper()
	if !isFull() {
		t.Skip("not a default test: select it with -run, or set CONNECT_TESTS=full")
	}
}
