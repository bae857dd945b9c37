package server_test

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var historyItems = flag.Int("history.items", 300_000, "the number of elements for BenchmarkWritesDuringSnapshot")

type versioned struct{ History []int }

type histories struct {
	Items statemachine.Map[int, versioned]
}

// BenchmarkWritesDuringSnapshot takes b.N snapshots of a Map of slices on one node, while 32 callers modify random elements in place. It
// reports the median of each snapshot's slowest write. "without" sleeps instead of taking a snapshot.
func BenchmarkWritesDuringSnapshot(b *testing.B) {
	fill := statemachine.Write("fill", func(s *histories, _ statemachine.Meta, count int) (bool, error) {
		for key := range count {
			s.Items.Set(key, versioned{[]int{1, 2, 3, 4, 5}})
		}
		return true, nil
	})
	bump := statemachine.Write("bump", func(s *histories, _ statemachine.Meta, key int) (bool, error) {
		s.Items.At(key).History[0]++
		return true, nil
	})
	s, _ := open(b, func() server.Service { return server.Typed(func() *histories { return new(histories) }, fill, bump) }, "")
	if _, err := fill.Call(b.Context(), s, *historyItems); err != nil {
		b.Fatal(err)
	}
	write := func() error {
		_, err := bump.Call(b.Context(), s, rand.IntN(*historyItems))
		return err
	}
	b.Run("with", func(b *testing.B) { reportWrites(b, write, func() error { return s.Snapshot(b.Context()) }) })
	b.Run("without", func(b *testing.B) {
		reportWrites(b, write, func() error { time.Sleep(100 * time.Millisecond); return nil })
	})
}

// reportWrites measures the writes that overlap each call of during.
func reportWrites(b *testing.B, write, during func() error) {
	var longest []time.Duration
	var count atomic.Int64
	for b.Loop() {
		if err := write(); err != nil { // so that a snapshot is needed
			b.Fatal(err)
		}
		var callers errgroup.Group
		var isDone atomic.Bool
		waits := make([]time.Duration, 32)
		for i := range waits {
			callers.Go(func() (err error) {
				for ; err == nil && !isDone.Load(); count.Add(1) {
					start := time.Now()
					err = write()
					waits[i] = max(waits[i], time.Since(start))
				}
				return err
			})
		}
		callers.Go(func() error { defer isDone.Store(true); return during() })
		if err := callers.Wait(); err != nil {
			b.Fatal(err)
		}
		longest = append(longest, slices.Max(waits))
	}
	slices.Sort(longest)
	b.ReportMetric(longest[len(longest)/2].Seconds()*1000, "longest-ms")
	b.ReportMetric(float64(count.Load())/b.Elapsed().Seconds(), "writes/s")
}
