// Package internal_test has the black-box tests of the packages below this directory. A file's name
// starts with its subject. Most tests start complete servers, and each test binary that contains the
// server takes seconds to link, so they share one.
package internal_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
)

// TestMain lets the test binary also run as a node that a test can kill.
func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		server.Main(server.Typed(func() *tally { return new(tally) }, addMark, lastMark))
	})
	disktest.PreferMemory()
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
