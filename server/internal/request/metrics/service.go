package metrics

import (
	"context"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// sourceTimeout is how long a scrape waits for a collector of the service.
const sourceTimeout = 2 * time.Second

var (
	// validName excludes the names that Prometheus escapes, because the result could collide.
	validName    = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_:]*$`)
	reservedName = regexp.MustCompile(`^(connect|go|process)[_:]`)
)

// AddService adds the collectors of the service, unless they describe invalid, reserved or duplicate
// metrics. Call it before Handler.
func (m *Metrics) AddService(collectors []prometheus.Collector) error {
	all := prometheus.NewRegistry() // finds duplicates
	for _, c := range collectors {
		s := source{registry: prometheus.NewRegistry(), running: make(chan struct{}, 1)}
		for _, desc := range describe(c) {
			_, _ = fmt.Sscanf(desc.String(), "Desc{fqName: %q", &s.name) // Desc has no accessor
			if !validName.MatchString(s.name) || reservedName.MatchString(s.name) {
				return fmt.Errorf("server: metric %q: want a name of letters, digits and _, "+
					"without the prefix connect_, go_ or process_", s.name)
			}
		}
		if err := all.Register(c); err != nil {
			return fmt.Errorf("server: metric %q: %w", s.name, err)
		}
		s.registry.MustRegister(c)
		m.service = append(m.service, s)
	}
	return nil
}

func describe(c prometheus.Collector) (all []*prometheus.Desc) {
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		c.Describe(descs)
	}()
	for desc := range descs {
		all = append(all, desc)
	}
	return all
}

// source isolates one collector of the service. If the user's code fails, panics or hangs, a scrape
// lacks only the metrics of that collector.
type source struct {
	name     string // of one of its metrics
	registry *prometheus.Registry
	// running has a token while the collector runs, so one that hangs holds only one goroutine.
	running chan struct{}
}

// start runs the collector in the background. The returned function waits for its result, until
// sourceTimeout after the start.
func (s source) start() prometheus.GathererFunc {
	var families []*dto.MetricFamily
	var err error
	var isDone atomic.Bool // families and err are set
	ctx, finish := context.WithTimeout(context.Background(), sourceTimeout)

	go func() {
		defer finish()
		select {
		case s.running <- struct{}{}:
			families, err = s.gather()
			<-s.running
			isDone.Store(true)
		case <-ctx.Done():
		}
	}()

	return func() ([]*dto.MetricFamily, error) {
		<-ctx.Done()
		if !isDone.Load() {
			return nil, fmt.Errorf("metric %q: still running after %v", s.name, sourceTimeout)
		}
		return families, err
	}
}

func (s source) gather() (_ []*dto.MetricFamily, err error) {
	defer func() {
		if v := recover(); v != nil { // the registry recovers a panic of Collect, but not of a GaugeFunc
			err = fmt.Errorf("metric %q: panic: %v", s.name, v)
		}
	}()
	return s.registry.Gather()
}
