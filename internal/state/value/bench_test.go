package value_test

import (
	"bytes"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
)

// BenchmarkWriteMap measures the time and the memory for a state that is a Go map.
func BenchmarkWriteMap(b *testing.B) {
	benchmarkMap(b, "strings", 1_000_000, func(i int) string { return fmt.Sprint("key-", i) })
	benchmarkMap(b, "paths", 1_000_000, func(i int) string { return fmt.Sprintf("/registry/pods/default/%016x", uint64(i)*0x9e3779b97f4a7c15) })
	benchmarkMap(b, "numbers", 1_000_000, func(i int) int { return i })
	benchmarkMap(b, "addresses", 500_000, func(i int) netip.Addr {
		return netip.AddrFrom4([4]byte{127, byte(i >> 16), byte(i >> 8), byte(i)})
	})
	benchmarkMap(b, "medium", 100, func(i int) string { return fmt.Sprint("key-", i) })
	benchmarkMap(b, "small", 3, func(i int) string { return fmt.Sprint("key-", i) })
}

func benchmarkMap[K comparable](b *testing.B, name string, count int, key func(int) K) {
	b.Run(name, func(b *testing.B) {
		state := map[K]int{}
		for i := range count {
			state[key(i)] = i
		}
		of, err := value.Of(reflect.TypeOf(state))
		b.ReportAllocs()
		for err == nil && b.Loop() {
			err = of.Write(io.Discard, reflect.ValueOf(&state).Elem())
		}
		if err != nil {
			b.Fatal(err)
		}
	})
}

// BenchmarkReadMap measures the restore of a state that is a Go map with a million keys.
func BenchmarkReadMap(b *testing.B) {
	state := map[string]int{}
	for i := range 1_000_000 {
		state[fmt.Sprint("key-", i)] = i
	}
	var snapshot bytes.Buffer
	v := reflect.ValueOf(&state).Elem()
	of, err := value.Of(v.Type())
	if err == nil {
		err = of.Write(&snapshot, v)
	}

	b.ReportAllocs()
	for err == nil && b.Loop() {
		err = of.Read(bytes.NewReader(snapshot.Bytes()), v)
	}
	if err != nil {
		b.Fatal(err)
	}
}
