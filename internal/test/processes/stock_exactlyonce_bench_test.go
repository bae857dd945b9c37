package processes_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
)

// BenchmarkOnce measures the overhead of exactly-once typed writes on three processes: with one caller, with 64 that share a client,
// and for a client's first write. B/op and allocs/op cover only the client.
func BenchmarkOnce(b *testing.B) {
	c := proctest.New(b, stockBinary(b), 3, "")
	c.StartSteady()
	for _, load := range []struct {
		name    string
		measure func(*testing.B, client.Options)
	}{
		{"callers=1", func(b *testing.B, o client.Options) { measureCallers(b, o, 1) }},
		{"callers=64", func(b *testing.B, o client.Options) { measureCallers(b, o, 64) }},
		{"first", measureFirstWrite},
	} {
		for _, once := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/once=%v", load.name, once), func(b *testing.B) {
				b.ReportAllocs()
				load.measure(b, client.Options{Addresses: []string{c.AwaitLeader().Client}, AtMostOnce: !once})
			})
		}
	}
}

// openAndWrite opens a client, and makes its first write.
func openAndWrite(b *testing.B, o client.Options) *client.Client {
	c, err := client.Open(o)
	if err != nil {
		b.Fatal(err)
	}
	incrementStock(b, c)
	return c
}

func incrementStock(b *testing.B, c *client.Client) {
	if _, err := stock.Move.Call(b.Context(), c, stock.Change{Item: "counter", Count: 1}); err != nil {
		b.Error(err)
	}
}

func measureCallers(b *testing.B, o client.Options, callers int) {
	c := openAndWrite(b, o)
	defer c.Close()
	took := make([]time.Duration, b.N)
	var next atomic.Int64
	var calling sync.WaitGroup
	b.ResetTimer()
	for range callers {
		calling.Go(func() {
			for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
				start := time.Now()
				incrementStock(b, c)
				took[i-1] = time.Since(start)
			}
		})
	}
	calling.Wait()
	b.StopTimer()
	slices.Sort(took)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
	b.ReportMetric(float64(took[b.N/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(took[b.N*99/100].Microseconds()), "p99-µs")
}

// measureFirstWrite includes connecting, but excludes Close.
func measureFirstWrite(b *testing.B, o client.Options) {
	b.ResetTimer()
	for range b.N {
		c := openAndWrite(b, o)
		b.StopTimer()
		_ = c.Close()
		b.StartTimer()
	}
}
