package proctest

import (
	"os"
	"testing"
)

// asProgram is set in the environment of the processes that tests start.
const asProgram = "CONNECT_TEST_SELF"

// AsProgram is for the beginning of TestMain in a main package. If a test has started this binary,
// AsProgram runs main and exits. So the tests need no binary but their own, which saves a link.
func AsProgram(main func()) {
	if os.Getenv(asProgram) != "" {
		main()
		os.Exit(0)
	}
	if err := os.Setenv(asProgram, "1"); err != nil {
		panic(err)
	}
	// Under the race detector each of these processes would sleep for a second before it exits.
	if err := os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE")); err != nil {
		panic(err)
	}
}

// Self returns the path of the test binary, which acts as its package's program when a test starts it;
// see AsProgram.
func Self(t testing.TB) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
