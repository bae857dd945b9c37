// Package clients tests the common Redis clients, with their default options, on three nodes of example/kv. It also tests a
// TypeScript client that is generated from /openapi.json.
//
// It is a separate module, which keeps the clients out of Connect's dependencies, and needs Node.js 26. It does not cover clients of a
// paused node. Run it in this directory:
//
//	apt-get install redis-tools python3-redis && npm install --no-package-lock
//	go test -v
package clients

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"reflect"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Tests run in the main module, where example/kv can be built.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	proctest.Main(m)
}

// start returns a ready cluster with a stable leader.
func start(t *testing.T) *proctest.Cluster {
	t.Helper()
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 3, "")
	c.StartSteady()
	return c
}

// withLongTimeouts raises the timeouts of go-redis for an overloaded machine.
func withLongTimeouts(o *redis.Options) *redis.Options {
	o.DialTimeout, o.ReadTimeout, o.WriteTimeout = waittest.Timeout, waittest.Timeout, waittest.Timeout
	return o
}

// withLongRueidisTimeouts does the same for rueidis.
func withLongRueidisTimeouts(o rueidis.ClientOption) rueidis.ClientOption {
	o.Dialer.Timeout, o.ConnWriteTimeout = waittest.Timeout, waittest.Timeout
	return o
}

// want returns a function that checks for this value, with the same type, and no error.
func want[T any](t *testing.T, value T) func(T, error) {
	t.Helper()
	return func(got T, err error) {
		t.Helper()
		if err != nil || !reflect.DeepEqual(got, value) {
			t.Errorf("got %v and error %v, want %v", got, err, value)
		}
	}
}

// command returns a command in the directory of this package. It is killed if the test ends before it.
func command(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir = "internal/test/clients"
	return c
}

// need skips the test if a command that probes for an installed client fails.
func need(t *testing.T, name string, args ...string) {
	t.Helper()
	if err := command(t, name, args...).Run(); err != nil {
		t.Skipf("not installed: %s %q: %v", name, args, err)
	}
}

// run returns a command's output, and fails the test unless it exits with code 0.
func run(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", c.Args, err, out)
	}
	return string(out)
}

// options returns the flags that point the Redis command-line tools at a node.
func options(t *testing.T, n *proctest.Node) []string {
	t.Helper()
	host, port, err := net.SplitHostPort(n.Client)
	if err != nil {
		t.Fatal(err)
	}
	return []string{"-h", host, "-p", port}
}
