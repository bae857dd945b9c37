package value_test

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

func chainOf(count int) (first *inner) {
	for range count {
		first = &inner{Name: "n", Next: first}
	}
	return first
}

type nest map[string]nest

// States round-trip up to their depth limit. Arguments have a lower limit.
func TestDeepStates(t *testing.T) {
	fulltest.Only(t)
	checkRoundTrip(t, chainOf(49_999))
	var maps nest // nested maps use the most stack per level
	for range 99_999 {
		maps = nest{"": maps}
	}
	checkRoundTrip(t, maps)
	of := typeOf(t, chainOf(1))
	if err := of.Write(io.Discard, variableOf(chainOf(50_001))); err == nil || !strings.Contains(err.Error(), "deeper than 100000") {
		t.Errorf("Write = %v, want a depth error", err)
	}
	var back *inner
	v := reflect.ValueOf(&back).Elem()
	if err := of.Read(bytes.NewReader(bytes.Repeat([]byte{0x81, 0x82, 0x60}, 60_000)), v); err == nil ||
		!strings.Contains(err.Error(), "deeper than 100000") {
		t.Errorf("Read = %v, want a depth error", err)
	}
	if _, err := of.Append(nil, variableOf(chainOf(501))); err == nil {
		t.Error("arguments that are too deep were encoded")
	}
	if err := of.Parse(write(t, chainOf(501)), v); err == nil {
		t.Error("arguments that are too deep were read")
	}
}

// Cycles are detected long before the depth limit is reached.
func TestCyclesInStates(t *testing.T) {
	type list []list
	ring, maps, lists := chainOf(3), nest{}, make(list, 2)
	ring.Next.Next.Next, maps["a"], lists[1] = ring.Next, nest{"b": maps}, lists
	for _, state := range []any{ring, maps, lists} {
		err := typeOf(t, state).Write(io.Discard, variableOf(state))
		if err == nil || !strings.Contains(err.Error(), "part of a cycle") {
			t.Errorf("Write(%T) = %v, want a cycle error", state, err)
		}
	}
}
