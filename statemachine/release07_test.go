package statemachine_test

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// Commit 869de4af wrote the golden file, in which each line has an address and its key. Never regenerate it.
func TestRelease07IPv6Keys(t *testing.T) {
	golden, err := os.ReadFile("testdata/release-0.7/ipv6.keys")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(golden)) {
		address, want, _ := strings.Cut(strings.TrimSpace(line), " ")
		if got := statemachine.NewKey(netip.MustParseAddr(address)); string(got) != want {
			t.Errorf("NewKey(%s) = %s, want %s", address, got, want)
		}
	}
}
