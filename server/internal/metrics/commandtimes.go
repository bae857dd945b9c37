package metrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/server/internal/commands"
)

// commandTimes measures each command of the service. Only declared commands that were sent at least once have a series,
// whatever else clients send.
type commandTimes struct {
	all *prometheus.HistogramVec
	of  map[string]*atomic.Pointer[prometheus.Observer] // nil until the command was sent; the map itself never changes
}

// transactionLabel is the command that transactions are counted as.
const transactionLabel = "exec"

func newCommandTimes(table commands.Table) commandTimes {
	all := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "connect_service_command_seconds",
		Help:    "Command latency on this node, by command name.",
		Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10), // 100 microseconds to 26 seconds
	}, []string{"command"})
	t := commandTimes{all: all, of: make(map[string]*atomic.Pointer[prometheus.Observer], len(table))}
	for name := range table {
		t.of[name] = new(atomic.Pointer[prometheus.Observer])
	}
	if t.of[transactionLabel] == nil {
		t.of[transactionLabel] = new(atomic.Pointer[prometheus.Observer])
	}
	return t
}

// observe counts one command. A transaction has no declaration: spec is nil.
func (t *commandTimes) observe(spec *commands.Spec, took time.Duration) {
	name := transactionLabel
	if spec != nil {
		name = spec.Name
	}
	series := t.of[name]
	if series == nil {
		return
	}
	o := series.Load()
	if o == nil {
		o = new(t.all.WithLabelValues(name))
		series.Store(o)
	}
	(*o).Observe(took.Seconds())
}
