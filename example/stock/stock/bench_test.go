package stock_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// memory is the same service with its state in memory.
type memory struct{ Items map[string]int64 }

var (
	moveInMemory = statemachine.Write("move", func(m *memory, _ statemachine.Meta, c stock.Change) (int64, error) {
		if m.Items[c.Item]+c.Count < 0 {
			return m.Items[c.Item], stock.ErrShort
		}
		m.Items[c.Item] += c.Count
		return m.Items[c.Item], nil
	})
	countInMemory = statemachine.Read("count", func(m *memory, item string) (int64, error) { return m.Items[item], nil })
)

func inMemory() server.Service {
	return server.Typed(func() *memory { return &memory{Items: map[string]int64{}} }, moveInMemory, countInMemory)
}

// BenchmarkService compares on-disk and in-memory state on three in-process nodes. 256 callers update and read random items out of a
// million.
func BenchmarkService(b *testing.B) {
	for _, kind := range []struct {
		name    string
		service func() server.Service
	}{{"disk", service}, {"memory", inMemory}} {
		for _, reads := range []int{0, 50, 90} {
			b.Run(fmt.Sprintf("state=%s/reads=%d%%", kind.name, reads), func(b *testing.B) {
				c := smtest.NewCluster(b, kind.service(), 3)
				c.Leader()
				b.ResetTimer()
				callAll(b, c, reads)
			})
		}
	}
}

func callAll(b *testing.B, c *smtest.Cluster, reads int) {
	var next atomic.Int64
	var calling sync.WaitGroup
	start := time.Now()
	for range 256 {
		calling.Go(func() {
			for next.Add(1) <= int64(b.N) {
				item := fmt.Sprintf("item-%d", rand.IntN(1_000_000))
				var err error
				if rand.IntN(100) < reads {
					_, err = stock.Count.Call(b.Context(), c.Client(), item)
				} else {
					_, err = stock.Move.Call(b.Context(), c.Client(), stock.Change{Item: item, Count: 1})
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	calling.Wait()
	b.ReportMetric(float64(b.N)/time.Since(start).Seconds(), "calls/s")
}
