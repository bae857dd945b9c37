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

// TestIntegersOfEverySize come back with all their bits, are refused where they do not fit, and leave what is beside them.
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

func testInteger[T integer](t *testing.T, least, most T) {
	of := typeOf(t, T(0))
	for _, want := range []T{least, 1, most} {
		encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
		if err != nil {
			t.Fatal(err)
		}
		got := [3]T{7, 0, 7}
		if err := of.Parse(encoded, reflect.ValueOf(&got[1]).Elem()); err != nil || got != [3]T{7, want, 7} {
			t.Errorf("%T %d: %d, %v", want, want, got, err)
		}
	}
	for _, beyond := range []any{int64(least) - 1, uint64(most) + 1} {
		v := reflect.New(reflect.TypeOf(beyond)).Elem()
		v.Set(reflect.ValueOf(beyond))
		if !v.CanInt() && v.Uint() == 0 || v.CanInt() && v.Int() > 0 {
			continue // 64 bits have nothing beyond them
		}
		encoded, err := typeOf(t, beyond).Append(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		got := [3]T{7, 0, 7}
		if err := of.Parse(encoded, reflect.ValueOf(&got[1]).Elem()); err == nil || got[0] != 7 || got[2] != 7 {
			t.Errorf("%T took %v: %d", least, beyond, got)
		}
	}
}

// TestBytesOfParse may be used again by its caller: a state keeps strings of commands, whose memory is not its own.
func TestBytesOfParse(t *testing.T) {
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
			t.Errorf("%s has kept the bytes: %q", name, got)
		}
	}
}

type full struct{}

func (full) Write([]byte) (int, error) { return 0, io.ErrShortWrite }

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
	if err := of.Write(full{}, reflect.ValueOf(&state).Elem()); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("%v, want the error of the writer", err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 20<<20 {
		t.Errorf("%d MiB were allocated, want about one element", n>>20)
	}
}
