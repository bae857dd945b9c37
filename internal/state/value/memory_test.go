package value_test

import (
	"bytes"
	"errors"
	"io"
	"math"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

// Integers of every size round-trip, are rejected on overflow, and do not overwrite adjacent memory.
func TestIntegersOfEverySize(t *testing.T) {
	testInteger[int8](t, math.MinInt8, math.MaxInt8)
	testInteger[int16](t, math.MinInt16, math.MaxInt16)
	testInteger[int32](t, math.MinInt32, math.MaxInt32)
	testInteger[int64](t, math.MinInt64, math.MaxInt64)
	testInteger[uint8](t, 0, math.MaxUint8)
	testInteger[uint16](t, 0, math.MaxUint16)
	testInteger[uint32](t, 0, math.MaxUint32)
	testInteger[uint64](t, 0, math.MaxUint64)
}

type integer interface {
	int8 | int16 | int32 | int64 | uint8 | uint16 | uint32 | uint64
}

func testInteger[T integer](t *testing.T, lowest, highest T) {
	of := typeOf(t, T(0))
	for _, want := range []T{lowest, 1, highest} {
		encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
		if err != nil {
			t.Fatal(err)
		}
		got := [3]T{7, 0, 7}
		if err := of.Parse(encoded, reflect.ValueOf(&got[1]).Elem()); err != nil || got != [3]T{7, want, 7} {
			t.Errorf("%T %d: %d, %v", want, want, got, err)
		}
	}
	for _, outOfRange := range []any{int64(lowest) - 1, uint64(highest) + 1} {
		v := reflect.New(reflect.TypeOf(outOfRange)).Elem()
		v.Set(reflect.ValueOf(outOfRange))
		if !v.CanInt() && v.Uint() == 0 || v.CanInt() && v.Int() > 0 {
			continue // no out-of-range value exists for 64 bits
		}
		encoded, err := typeOf(t, outOfRange).Append(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		got := [3]T{7, 0, 7}
		if err := of.Parse(encoded, reflect.ValueOf(&got[1]).Elem()); err == nil || got[0] != 7 || got[2] != 7 {
			t.Errorf("Parse into %T of the out-of-range value %v: got %d, want an error and unchanged neighbors", lowest, outOfRange, got)
		}
	}
}

// The caller may reuse the input buffer, while the state retains strings from the decoded command.
func TestParseDoesNotAliasInput(t *testing.T) {
	want := before{"ann"}
	of := typeOf(t, want)
	encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
	if err != nil {
		t.Fatal(err)
	}
	for name, parse := range map[string]func([]byte, reflect.Value) error{"Parse": of.Parse, "ParseUntrusted": of.ParseUntrusted} {
		src, got := bytes.Clone(encoded), before{}
		if err := parse(src, reflect.ValueOf(&got).Elem()); err != nil {
			t.Fatal(err)
		}
		clear(src)
		if got != want {
			t.Errorf("%s aliases its input: got %q", name, got)
		}
	}
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrShortWrite }

// TestWriteAfterAnError checks that the rest of a state is not buffered after a failed write: it may not fit in memory.
func TestWriteAfterAnError(t *testing.T) {
	text := strings.Repeat("x", 1<<20)
	state := make([]string, 100)
	for i := range state {
		state[i] = text
	}
	of := typeOf(t, state)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := of.Write(failingWriter{}, reflect.ValueOf(&state).Elem()); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("got %v, want the error of the writer", err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 20<<20 {
		t.Errorf("%d MiB were allocated, want about one element", n>>20)
	}
}

// The short strings of a large response share allocations. Those of a large command must not,
// because a state that keeps one would keep the others too.
func TestOnlyResponsesShareShortStrings(t *testing.T) {
	want := make([]string, 1000)
	for i := range want {
		want[i] = strings.Repeat(string(rune('a'+i%26)), 2+i%20)
	}
	want[500] = strings.Repeat("long", 100)
	of := typeOf(t, want)
	encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
	if err != nil {
		t.Fatal(err)
	}

	allocations := func(parse func([]byte, reflect.Value) error) int {
		var got []string
		count := testing.AllocsPerRun(1, func() { err = parse(encoded, reflect.ValueOf(&got).Elem()) })
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, %v", got, err)
		}
		return int(count)
	}
	if n := allocations(of.ParseKnown); n > len(want)/10 {
		t.Errorf("a response takes %d allocations for %d strings", n, len(want))
	}
	if n := allocations(of.Parse); n < len(want) {
		t.Errorf("a command takes only %d allocations for %d strings", n, len(want))
	}
}
