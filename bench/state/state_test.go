package state_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/internal/operate/load"
)

// Compare detects replicas that applied the same commands in a different order.
func TestCompare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := state.Command(load.Request{Key: 1, Value: []byte("a")})
		second := state.Command(load.Request{Key: 2, Value: []byte("b")})
		var a, b, c state.State
		a.Apply(first, second)
		b.Apply(first)
		b.Apply(second)
		c.Apply(second, first)
		if err := state.Compare(t.Context(), 2, &a, &b); err != nil || string(b.Get(2)) != "b" || b.Get(3) != nil {
			t.Errorf("Compare = %v, Get(2) = %q; want nil, b", err, b.Get(2))
		}
		if err := state.Compare(t.Context(), 2, &a, &b, &c); err == nil || !strings.Contains(err.Error(), "replicas differ") {
			t.Errorf("Compare with a different order = %v, want a divergence", err)
		}
		if err := state.Compare(t.Context(), 3, &a, &b); err == nil {
			t.Error("Compare did not detect a lost write")
		}
	})
}
