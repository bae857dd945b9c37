package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/node"
)

// writeStages measures the latency of each write stage. It aggregates all groups to bound cardinality.
type writeStages struct {
	all                                   *prometheus.HistogramVec
	queue, log, replicate, apply, respond prometheus.Observer
}

func newWriteStages() writeStages {
	all := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "connect_write_stage_seconds",
		Help: "Write latency by stage. The leader measures 'queue', 'log', 'replicate' and 'apply'; " +
			"the node that received the request measures 'answer'.",

		Buckets: withThreshold(0.25, prometheus.ExponentialBuckets(10e-6, 2, 22)), // 10 microseconds to 21 seconds
	}, []string{"stage"})
	observer := func(stage string) prometheus.Observer { return all.WithLabelValues(stage) }
	return writeStages{all, observer("queue"), observer("log"), observer("replicate"), observer("apply"), observer("answer")}
}

type writeObserver struct {
	*writeStages
	slow *SlowWrites
}

// Observer returns a node.Observer that records write latencies and logs slow writes.
func (m *Metrics) Observer(slow *SlowWrites) node.Observer { return writeObserver{&m.stages, slow} }

// Written is called for each log entry that contains commands.
func (o writeObserver) Written(t node.WriteTimes) { o.WrittenInTrace(t, trace.TraceID{}) }

// WrittenInTrace is like Written. id is the trace of a sampled command in the entry, or zero.
func (o writeObserver) WrittenInTrace(t node.WriteTimes, id trace.TraceID) {
	o.queue.Observe(t.Queue.Seconds())
	o.log.Observe(t.Log.Seconds())
	o.replicate.Observe(t.Replicate.Seconds())
	o.apply.Observe(t.Apply.Seconds())
	o.slow.logStages(&t, id)
}

// Answered records the response latency of a sampled client command.
func (s *writeStages) Answered(took time.Duration) { s.respond.Observe(took.Seconds()) }
