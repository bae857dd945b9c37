package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// WithMetrics returns a copy of the service that exports Prometheus collectors, such as counters, at
// /metrics on the admin port. Collectors must not access the state; use [Service.WithGauge] for that.
//
// The server does not start if a name is invalid or duplicate, or starts with connect_, go_ or
// process_. A scrape omits a collector that panics or takes more than two seconds, and logs why.
func (s Service) WithMetrics(collectors ...prometheus.Collector) Service {
	s.collectors = slices.Concat(s.collectors, collectors)
	return s
}

// number is the result of a gauge's read. It excludes time.Duration, because metrics use seconds.
type number interface {
	int | int32 | int64 | uint | uint32 | uint64 | float64
}

// WithGauge returns a copy of the service that exports the result of one of its reads as a gauge,
// under the rules of [Service.WithMetrics]. Each scrape runs the read on each replica of the node,
// even without a leader, and sets the label "group". Like any read, it blocks its group while it
// runs, so keep it short.
func (s Service) WithGauge[S any, N number](name, help string,
	read *statemachine.Command[S, struct{}, N]) Service {
	d := read.Declaration()
	if spec := s.commands[d.Name]; spec == nil || spec.Declaration != d || !d.IsRead {
		s.err = errors.Join(s.err, fmt.Errorf("server: metric %q: %s is not a read of the service: "+
			"declare it with statemachine.Read, and pass it to Typed or New", name, d.Name))
	}

	value := func(caller statemachine.Caller) (float64, error) {
		n, err := read.Call(context.Background(), caller, struct{}{})
		return float64(n), err
	}
	return s.WithMetrics(gauge{desc: prometheus.NewDesc(name, help, []string{"group"}, nil), value: value})
}

// exportMetrics adds the service's metrics to /metrics. It must be called before the admin port starts.
func (s *Server) exportMetrics() error {
	collectors := slices.Clone(s.service.collectors)
	for i, c := range collectors {
		switch c := c.(type) {
		case nil:
			return errors.New("server: WithMetrics: a collector is nil")
		case gauge:
			c.backend = s.backend
			collectors[i] = c
		}
	}
	return s.backend.Metrics.AddService(collectors)
}

// gauge is the collector of WithGauge.
type gauge struct {
	desc    *prometheus.Desc
	value   func(statemachine.Caller) (float64, error)
	backend *backend.Backend // set by exportMetrics, in a copy
}

func (g gauge) Describe(descs chan<- *prometheus.Desc) { descs <- g.desc }

func (g gauge) Collect(samples chan<- prometheus.Metric) {
	if !g.backend.IsOpen() {
		return
	}
	for _, replica := range g.backend.Node.Groups() {
		if g.backend.Config.Shards.Count > 0 && replica.ID() == backend.FirstGroup {
			continue // only the shards have the service's state
		}
		if value, err := g.value(localReader{replica}); err != nil {
			samples <- prometheus.NewInvalidMetric(g.desc, fmt.Errorf("group %d: %w", replica.ID(), err))
		} else {
			samples <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, value, fmt.Sprint(replica.ID()))
		}
	}
}

// localReader reads a replica's current state. That needs no leader, and does not count as a command.
type localReader struct{ replica *node.Group }

func (r localReader) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	result, err := r.replica.Read(ctx, request.Command, node.Stale(0))
	return result.Answer, err
}
