package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/node"
)

// writeStages measures each stage of a write, over all groups: the series must not grow with the number of groups.
type writeStages struct {
	all                                    *prometheus.HistogramVec
	queue, log, replicate, apply, answered prometheus.Observer
}

func newWriteStages() writeStages {
	all := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "connect_write_stage_seconds",
		Help: "Write latency by stage. The leader measures 'queue', 'log', 'replicate' and 'apply'; " +
			"the node that received the request measures 'answer'.",

		Buckets: prometheus.ExponentialBuckets(10e-6, 2, 22), // 10 microseconds to 21 seconds
	}, []string{"stage"})
	of := func(stage string) prometheus.Observer { return all.WithLabelValues(stage) }
	return writeStages{all, of("queue"), of("log"), of("replicate"), of("apply"), of("answer")}
}

// writeObserver receives the times of writes from the node.
type writeObserver struct {
	*writeStages
	slow *SlowWrites
}

// Observer returns what the node reports the times of its writes to.
func (m *Metrics) Observer(slow *SlowWrites) node.Observer { return writeObserver{&m.stages, slow} }

// Written is called for each entry of the log with commands.
func (o writeObserver) Written(t node.WriteTimes) {
	o.count(&t)
	o.slow.logLed(&t)
}

func (s *writeStages) count(t *node.WriteTimes) {
	s.queue.Observe(t.Queue.Seconds())
	s.log.Observe(t.Log.Seconds())
	s.replicate.Observe(t.Replicate.Seconds())
	s.apply.Observe(t.Apply.Seconds())
}

// Answered is called for a sample of the commands of this node's clients.
func (s *writeStages) Answered(took time.Duration) { s.answered.Observe(took.Seconds()) }
