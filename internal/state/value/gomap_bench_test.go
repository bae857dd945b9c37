package value_test

import (
	"fmt"
	"io"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

// BenchmarkGoMapSnapshot measures the snapshots of a state with a million entries in Go maps: a
// blocking one, and a copy if the map is plain.
func BenchmarkGoMapSnapshot(b *testing.B) {
	type (
		cell struct {
			Sheet string
			X, Y  int32
		}
		account struct {
			Name    string
			Cents   int64
			Created time.Time
		}
		candidate struct {
			Votes      int
			ByDistrict []int
		}
	)
	const count = 1_000_000
	hash := func(i int) uint64 { return uint64(i) * 0x9e3779b97f4a7c15 }
	name := func(i int) string { return fmt.Sprintf("name-%011d", i) }
	small := func(count int) map[string]int {
		m := map[string]int{}
		for i := range count {
			m[fmt.Sprint("key-", i)] = i
		}
		return m
	}

	benchmarkSnapshot(b, "names", count, func(i int) (string, int) { return name(i), i % 5 })
	benchmarkSnapshot(b, "paths", count, func(i int) (string, string) {
		const format = "/registry/tenants/%02d/namespaces/production/deployments/%03d/pods/%016x"
		return fmt.Sprintf(format, i%7, i%300, hash(i)), name(i)
	})
	benchmarkSnapshot(b, "emails", count, func(i int) (string, bool) {
		return fmt.Sprintf("%x@example.com", hash(i)>>(i%32)), true
	})
	benchmarkSnapshot(b, "integers", count, func(i int) (int, int) { return i, i })
	benchmarkSnapshot(b, "hashes", count, func(i int) (uint64, float64) { return hash(i), 1 })
	benchmarkSnapshot(b, "structs", count, func(i int) (cell, account) {
		key := cell{fmt.Sprint("sheet-", i%10), int32(i / 1000), int32(i % 1000)}
		return key, account{name(i), int64(i), time.Unix(int64(i), 0).UTC()}
	})
	benchmarkSnapshot(b, "pointers", count, func(i int) (string, *candidate) {
		return name(i), &candidate{i, make([]int, 4)}
	})
	for _, size := range []int{3, 100, 10_000} {
		benchmarkSnapshot(b, fmt.Sprint("nested", size), count/size, func(i int) (int, map[string]int) {
			return i, small(size)
		})
	}
}

func benchmarkSnapshot[K comparable, E any](b *testing.B, name string, count int, entry func(int) (K, E)) {
	b.Run(name, func(b *testing.B) {
		state := struct{ Entries map[K]E }{map[K]E{}}
		for i := range count {
			key, elem := entry(i)
			state.Entries[key] = elem
		}
		v := reflect.ValueOf(&state).Elem()
		of, err := value.Of(v.Type())
		if err != nil {
			b.Fatal(err)
		}
		of.SetNotes(value.AllNotes)

		var blocking, copying, writing time.Duration
		runtime.GC()
		b.ReportAllocs()
		for err == nil && b.Loop() {
			start := time.Now()
			err = of.Write(io.Discard, v)
			blocking += time.Since(start)

			start = time.Now()
			view := value.NewFreezer(of).Copy(v, func(int64) func() { return func() {} })
			if view != nil && err == nil {
				copied := time.Now()
				err = view.Write(io.Discard)
				copying, writing = copying+copied.Sub(start), writing+time.Since(copied)
				view.Close()
			}
		}
		if err != nil {
			b.Fatal(err)
		}

		b.ReportMetric(blocking.Seconds()*1000/float64(b.N), "blocking-ms")
		b.ReportMetric(copying.Seconds()*1000/float64(b.N), "copy-ms")
		b.ReportMetric(writing.Seconds()*1000/float64(b.N), "background-ms")
	})
}
