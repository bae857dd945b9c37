package server

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// metrics are the counters of one server, in a registry of its own. What raft and the log count is
// read from the node when somebody asks; see nodeCollector.
type metrics struct {
	registry *prometheus.Registry
	own      []prometheus.Collector // those of them that are not about the process

	program prometheus.Registerer // of the program; nil = it has none
	node    *endingCollector
	added   []prometheus.Collector // to it

	// By kind of command and outcome. They are looked up once, here, and not for each command.
	commands [2][3]prometheus.Counter
	seconds  [2]prometheus.Observer
	byName   commandTimes
	stages   writeStages
	events   *eventCounts

	builtin        prometheus.Counter // commands that need neither log nor state
	refused        prometheus.Counter // unknown commands, wrong numbers of arguments
	protocolErrors prometheus.Counter // connections that were closed for what came over them
	connections    prometheus.Gauge
	turnedAway     prometheus.Counter     // connections beyond the limit
	denied         *prometheus.CounterVec // by port and reason; see guard
	processed      atomic.Int64           // commands of RESP connections, for INFO
}

func newMetrics(table commands.Table) *metrics {
	m := &metrics{registry: prometheus.NewRegistry(), byName: newCommandTimes(table)}
	outcomes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "connect_commands_total",
		Help: "Commands of the service that clients sent to this node, by kind and outcome.",
	}, []string{"kind", "outcome"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "connect_command_seconds",
		Help:    "Time from the start of a command on this node to its outcome.",
		Buckets: prometheus.ExponentialBuckets(50e-6, 2, 20), // 50 microseconds to 26 seconds
	}, []string{"kind"})
	for kind, kindLabel := range [2]string{commands.Write: "write", commands.Read: "read"} {
		m.seconds[kind] = seconds.WithLabelValues(kindLabel)
		for outcome, label := range outcomeWords() {
			m.commands[kind][outcome] = outcomes.WithLabelValues(kindLabel, label)
		}
	}
	m.builtin = counter("connect_builtin_commands_total",
		"Commands that the server answers itself, such as PING.")
	m.refused = counter("connect_refused_commands_total",
		"Commands that the service does not know, or not with so many arguments.")
	m.protocolErrors = counter("connect_protocol_errors_total",
		"Client connections that were closed because of what came over them.")
	m.turnedAway = counter("connect_connections_refused_total",
		"Client connections beyond limits.connections.")
	m.denied = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "connect_access_denied_total",
		Help: "Requests that were refused because of who sent them, by port and reason.",
	}, []string{"port", "reason"})
	for _, port := range []string{portClient, portHTTP, portAdmin} {
		for _, why := range []denial{deniedStranger, deniedWrong, deniedBusy, deniedRole} {
			m.denied.WithLabelValues(port, string(why)) // from 0 on, as the events
		}
	}
	m.connections = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "connect_connections", Help: "Client connections that are open."})
	m.stages, m.events = newWriteStages(), newEventCounts()
	m.own = []prometheus.Collector{outcomes, seconds, m.byName.all, m.stages.all, m.events.byKind, m.events.missed,
		m.events.pauses, m.builtin, m.refused, m.protocolErrors, m.turnedAway, m.denied, m.connections}
	m.registry.MustRegister(m.own...)
	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// outcomeWords names the outcomes of commands.
func outcomeWords() [3]string {
	return [3]string{node.Applied: "applied", node.NotApplied: "not_applied", node.Unknown: "unknown"}
}

// addTo gives the metrics of a server to the registry of its program, which has those of the process already.
func (m *metrics) addTo(r prometheus.Registerer, node nodeCollector) error {
	m.program, m.node = r, &endingCollector{of: node}
	for _, c := range append([]prometheus.Collector{m.node}, m.own...) {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("server: Options.Registry: %w; two servers need prometheus.WrapRegistererWith", err)
		}
		m.added = append(m.added, c)
	}
	return nil
}

// remove takes the metrics out of the registry of the program, if they are in one.
func (m *metrics) remove() {
	if m.program == nil {
		return
	}
	m.node.hasEnded.Store(true)
	for _, c := range m.added {
		m.program.Unregister(c)
	}
}

// endingCollector has nothing any more once the server is closed. A registry does not give back a collector that does
// not say beforehand what it has.
type endingCollector struct {
	of       nodeCollector
	hasEnded atomic.Bool
}

func (c *endingCollector) Describe(chan<- *prometheus.Desc) {}

func (c *endingCollector) Collect(metrics chan<- prometheus.Metric) {
	if !c.hasEnded.Load() {
		c.of.Collect(metrics)
	}
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// observe counts one command of the service. spec is nil for a transaction.
func (m *metrics) observe(spec *commands.Spec, kind commands.Kind, err error, took time.Duration) {
	m.commands[kind][node.OutcomeOf(err)].Inc()
	m.seconds[kind].Observe(took.Seconds())
	m.byName.observe(spec, took)
}
