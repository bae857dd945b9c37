package tracing_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/tracing"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type counter struct{ N int }

var add = statemachine.Write("add", func(c *counter, _ statemachine.Meta, n int) (int, error) {
	c.N += n
	return c.N, nil
})

const writers, writesEach = 64, 300

// BenchmarkSampling alternates between two clusters of three nodes, one with tracing off and one that samples and exports 1 % of the
// writes, and reports the median ratio of their throughputs. The traces start on the server, or in a span of the caller.
func BenchmarkSampling(b *testing.B) {
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	defer collector.Close()
	setEnv(b, collector.URL, "TRACES_SAMPLER=parentbased_traceidratio", "TRACES_SAMPLER_ARG=0.01")
	provider, shutdown, err := tracing.Start(b.Context())
	check(b, err)
	defer func() { check(b, shutdown(b.Context())) }()
	service := server.Typed(func() *counter { return new(counter) }, add)
	off, on := smtest.NewCluster(b, service, 3).Client(), smtest.NewCluster(b, service.WithTracing(provider), 3).Client()

	for name, tracer := range map[string]trace.Tracer{"server": nil, "caller": provider.Tracer("bench")} {
		b.Run("root="+name, func(b *testing.B) {
			var ratios []float64
			var rate, offAllocs, onAllocs float64
			for b.Loop() {
				var onRate float64
				rate, offAllocs = measure(b, off, nil)
				onRate, onAllocs = measure(b, on, tracer)
				ratios = append(ratios, onRate/rate)
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "on/off")
			b.ReportMetric(rate, "off-writes/s")
			b.ReportMetric(offAllocs, "off-allocs/write")
			b.ReportMetric(onAllocs, "on-allocs/write")
		})
	}
}

// measure returns the writes per second and the allocations per write. If tracer is not nil, each write has a span of the caller.
func measure(b *testing.B, c *client.Client, tracer trace.Tracer) (rate, allocs float64) {
	write := func() {
		ctx := context.Background()
		if tracer != nil {
			var span trace.Span
			ctx, span = tracer.Start(ctx, "request")
			defer span.End()
		}
		if _, err := add.Call(ctx, c, 1); err != nil {
			b.Error(err)
		}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range writesEach {
				write()
			}
		})
	}
	wg.Wait()
	took := time.Since(start)
	runtime.ReadMemStats(&after)
	return writers * writesEach / took.Seconds(), float64(after.Mallocs-before.Mallocs) / (writers * writesEach)
}
