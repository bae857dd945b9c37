package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// commandMetrics holds per-command metrics. To bound cardinality, only declared commands have a series, which is created on first
// use. The byName map is immutable.
type commandMetrics struct {
	seconds *prometheus.HistogramVec
	errors  *prometheus.CounterVec
	byName  map[string]func() *commandSeries
}

// commandSeries caches the series of one command, so that observing it needs no label lookup.
type commandSeries struct {
	seconds prometheus.Observer
	errors  [3]prometheus.Counter // by node.Outcome
}

// transactionLabel is the command label for transactions.
const transactionLabel = "exec"

func newCommandMetrics(table commands.Table) commandMetrics {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "connect_service_command_seconds",
		Help:    "Command latency on this node, by command name.",
		Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10), // 100 microseconds to 26 seconds
	}, []string{"command"})
	errors := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "connect_service_command_errors_total",
		Help: "Commands that ended with an error, by command name and outcome. Errors returned by the service have the outcome applied.",
	}, []string{"command", "outcome"})
	t := commandMetrics{seconds: seconds, errors: errors, byName: make(map[string]func() *commandSeries, len(table))}
	for name := range table {
		t.add(name)
	}
	t.add(transactionLabel)
	return t
}

// add registers a command, without creating its series.
func (t *commandMetrics) add(name string) {
	t.byName[name] = sync.OnceValue(func() *commandSeries {
		series := &commandSeries{seconds: t.seconds.WithLabelValues(name)}
		for i, label := range outcomeLabels() {
			series.errors[i] = t.errors.WithLabelValues(name, label)
		}
		return series
	})
}

// observe records one command. spec is nil for a transaction.
func (t *commandMetrics) observe(spec *commands.Spec, outcome node.Outcome, response []byte, took time.Duration) {
	name := transactionLabel
	if spec != nil {
		name = spec.Name
	}
	cached := t.byName[name]
	if cached == nil {
		return
	}
	series := cached()
	series.seconds.Observe(took.Seconds())
	if outcome != node.Applied || contract.IsError(response) {
		series.errors[outcome].Inc()
	}
}
