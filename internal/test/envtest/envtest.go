// Package envtest removes the user's settings for Connect from the environment of a test binary, and so from that of its child
// processes. Importing it is enough, and most other helpers for tests do. TestTestsIgnoreTheEnvironment in internal/lint names the
// packages that need an import of their own. No public package may link it, or it would clear the environment of the users' tests.
//
// It acts during initialization, so that TestMain and package variables already see the result.
package envtest

import (
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// clearedVariable is set for child processes, which keep the variables that a test has given them.
const clearedVariable = "ENVTEST_CLEARED"

func init() {
	if !testing.Testing() || os.Getenv(clearedVariable) != "" {
		return
	}

	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); isSetting(name) && !controlsTests(name) {
			must(os.Unsetenv(name))
		}
	}
	must(os.Setenv(clearedVariable, "1"))

	// The runtime has already read GOGC and GOMEMLIMIT.
	debug.SetGCPercent(100)
	debug.SetMemoryLimit(math.MaxInt64)
}

// isSetting reports whether Connect or scripts/cluster.sh reads a variable. Proxy settings remain, because the go command needs them
// and they do not apply to loopback.
func isSetting(name string) bool {
	prefix, _, _ := strings.Cut(name, "_")
	return slices.Contains([]string{"CONNECT", "CLUSTER", "OTEL", "AWS", "GOGC", "GOMEMLIMIT"}, prefix)
}

// controlsTests reports whether a variable is meant for the tests themselves.
func controlsTests(name string) bool {
	switch name {
	case "CONNECT_TESTS", "CONNECT_SEED":
		return true
	case "CONNECT_ADVICE", "CONNECT_STATE_STORAGE": // users also set these for their own services
		return os.Getenv("CONNECT_TESTS") == "full"
	}
	return strings.HasPrefix(name, "CONNECT_TEST_")
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
