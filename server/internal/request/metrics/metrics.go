// Package metrics has what a server measures: the Prometheus metrics of its commands and of its node, the history of
// the last minutes that the admin page shows, and the log of slow writes. Each metric's help text documents it.
package metrics

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// Metrics are the counters of one server, in a registry of its own. The counters of raft and the log are read from the
// node during a scrape; see NodeCollector.
type Metrics struct {
	registry *prometheus.Registry
	own      []prometheus.Collector // the collectors in it that are not about the process
	service  []source               // the collectors of the service, which are not in it

	program prometheus.Registerer // the registry of the program; nil = it has none
	node    *closableCollector
	added   []prometheus.Collector // to program

	// By kind of command and outcome. They are looked up once, here, and not for each command.
	outcomes [2][3]prometheus.Counter
	seconds  [2]prometheus.Observer
	byName   commandMetrics
	stages   writeStages
	events   *eventCounts

	Builtin        prometheus.Counter // commands that need neither log nor state
	Refused        prometheus.Counter // unknown commands, wrong numbers of arguments
	ProtocolErrors prometheus.Counter // connections that were closed after a protocol error
	Connections    prometheus.Gauge
	TurnedAway     prometheus.Counter     // connections beyond the limit
	denied         *prometheus.CounterVec // by port and reason
	Processed      atomic.Int64           // commands of RESP connections, for INFO
}

// New makes the metrics of a server with these commands.
func New(table commands.Table) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), byName: newCommandMetrics(table)}
	outcomes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "connect_commands_total",
		Help: "Service commands received by this node, by kind and outcome.",
	}, []string{"kind", "outcome"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "connect_command_seconds",
		Help:    "Command latency on this node.",
		Buckets: withThreshold(1, prometheus.ExponentialBuckets(50e-6, 2, 20)), // 50 microseconds to 26 seconds
	}, []string{"kind"})
	for kind, kindLabel := range [2]string{commands.Write: "write", commands.Read: "read"} {
		m.seconds[kind] = seconds.WithLabelValues(kindLabel)
		for outcome, label := range outcomeLabels() {
			m.outcomes[kind][outcome] = outcomes.WithLabelValues(kindLabel, label)
		}
	}
	m.Builtin = counter("connect_builtin_commands_total",
		"Built-in commands handled by the server, such as PING.")
	m.Refused = counter("connect_refused_commands_total",
		"Commands rejected before execution, for example for an unknown name or a wrong number of arguments.")
	m.ProtocolErrors = counter("connect_protocol_errors_total",
		"Client connections closed because of a protocol error.")
	m.TurnedAway = counter("connect_connections_refused_total",
		"Client connections rejected because limits.connections was reached.")
	m.denied = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "connect_access_denied_total",
		Help: "Requests that failed authentication or authorization, by port and reason.",
	}, []string{"port", "reason"})
	for _, port := range []string{PortClient, PortHTTP, PortAdmin} {
		for _, why := range []Denial{DeniedAnonymous, DeniedWrong, DeniedBusy, DeniedRole} {
			m.denied.WithLabelValues(port, string(why)) // from 0 on, as the events
		}
	}
	m.Connections = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "connect_connections", Help: "Number of open client connections."})
	m.stages, m.events = newWriteStages(), newEventCounts()
	m.own = []prometheus.Collector{outcomes, seconds, m.byName.seconds, m.byName.errors, m.stages.all, m.events.byKind, m.events.missed,
		m.events.pauses, m.Builtin, m.Refused, m.ProtocolErrors, m.TurnedAway, m.denied, m.Connections}
	m.registry.MustRegister(m.own...)
	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// outcomeLabels names the outcomes of commands.
func outcomeLabels() [3]string {
	return [3]string{node.Applied: "applied", node.NotApplied: "not_applied", node.Unknown: "unknown"}
}

// Register adds the metrics to the registry of the program, which has those of the process already.
func (m *Metrics) Register(r prometheus.Registerer, node *NodeCollector) error {
	m.program, m.node = r, &closableCollector{of: node}
	for _, c := range append([]prometheus.Collector{m.node}, m.own...) {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("server: Options.Registry: %w; use prometheus.WrapRegistererWith to share a registry between servers", err)
		}
		m.added = append(m.added, c)
	}
	return nil
}

// Unregister undoes Register, if it was called.
func (m *Metrics) Unregister() {
	if m.program == nil {
		return
	}
	m.node.isClosed.Store(true)
	for _, c := range m.added {
		m.program.Unregister(c)
	}
}

// Handler returns the handler of one scrape. ofNode is nil while the node is not open. logger receives
// the errors of the service's collectors.
func (m *Metrics) Handler(ofNode *NodeCollector, logger *slog.Logger) http.Handler {
	sources := prometheus.Gatherers{m.registry}
	if ofNode != nil {
		registry := prometheus.NewRegistry()
		registry.MustRegister(ofNode)
		sources = append(sources, registry)
	}

	// The service's collectors run in parallel. They come last, so that they lose any collision.
	options := promhttp.HandlerOpts{ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelWarn)}
	for _, s := range m.service {
		sources = append(sources, s.start())
		options.ErrorHandling = promhttp.ContinueOnError
	}
	return promhttp.HandlerFor(sources, options)
}

// closableCollector collects nothing once the server is closed. A registry cannot unregister a collector whose Describe
// is empty.
type closableCollector struct {
	of       *NodeCollector
	isClosed atomic.Bool
}

func (c *closableCollector) Describe(chan<- *prometheus.Desc) {}

func (c *closableCollector) Collect(metrics chan<- prometheus.Metric) {
	if !c.isClosed.Load() {
		c.of.Collect(metrics)
	}
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// Observe counts one command of the service. spec is nil for a block.
func (m *Metrics) Observe(spec *commands.Spec, kind commands.Kind, response []byte, err error, took time.Duration) {
	outcome := node.OutcomeOf(err)
	m.outcomes[kind][outcome].Inc()
	m.seconds[kind].Observe(took.Seconds())
	m.byName.observe(spec, outcome, response, took)
}

// withThreshold adds the threshold of a rule in docs/monitoring/alerts.yml to a histogram's bounds.
// Prometheus interpolates within a bucket, so the rule could otherwise fire below its threshold.
func withThreshold(seconds float64, bounds []float64) []float64 {
	return slices.Sorted(slices.Values(append(bounds, seconds)))
}
