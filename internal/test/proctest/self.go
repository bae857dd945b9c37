package proctest

import (
	"os"
	"testing"
)

// runMainEnv is an environment variable that is set for child processes of the test binary.
const runMainEnv = "CONNECT_TEST_SELF"

// RunMainIfChild runs main and exits if this process was started by a test. Call it first in the TestMain of a main package. Tests
// can then re-execute their own binary instead of linking a second one.
func RunMainIfChild(main func()) {
	if os.Getenv(runMainEnv) != "" {
		main()
		os.Exit(0)
	}
	if err := os.Setenv(runMainEnv, "1"); err != nil {
		panic(err)
	}
	// Under the race detector each of these processes would sleep for a second before it exits.
	if err := os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")); err != nil {
		panic(err)
	}
}

// Self returns the path of the test binary, which runs the package's main function when a test executes it. See [RunMainIfChild].
func Self(t testing.TB) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
