package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/node"
)

// eventBuffer is the capacity of the event queue. Events that overflow it are counted as missed.
const eventBuffer = 1024

// eventCounts counts node events, and records the snapshot pauses that they report.
type eventCounts struct {
	byKind *prometheus.CounterVec
	missed prometheus.Counter
	pauses prometheus.Histogram
	wg     sync.WaitGroup
}

// eventKinds returns the kinds whose counters are initialized to 0. Otherwise an alert on increase() would miss the first event.
func eventKinds() []node.EventKind {
	return []node.EventKind{
		node.LeaderChanged, node.MembershipChanged, node.SnapshotCreated, node.SnapshotDeferred, node.SnapshotSent,
		node.SnapshotReceived, node.SnapshotRestored, node.SnapshotFailed, node.CorruptionDetected, node.CorruptionRepaired,
		node.LogReset,
		node.GroupFenced, node.GroupUnfenced, // always 0; exported for existing queries
		node.DiskFull, node.DiskSpaceAvailable, node.DiskHung, node.DiskRecovered,
		node.SlowStage, node.GroupStarted, node.GroupFailed, node.GroupStopped, node.ReplicasDiverged, node.PeerUp,
		node.PeerLost, node.PeerRefused,
	}
}

func newEventCounts() *eventCounts {
	c := &eventCounts{
		byKind: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "connect_events_total", Help: "Total number of events on this node, by kind. Run connect events for details.",
		}, []string{"kind"}),
		missed: counter("connect_events_missed_total", "Events dropped during bursts and not counted in connect_events_total."),
		pauses: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "connect_snapshot_pause_seconds", Help: "Duration of apply pauses caused by snapshots.",
			Buckets: withThreshold(1, prometheus.ExponentialBuckets(100e-6, 4, 10)), // 100 microseconds to 26 seconds
		}),
	}
	for _, kind := range eventKinds() {
		c.byKind.WithLabelValues(string(kind))
	}
	return c
}

// CountEvents counts the events of a node until it closes.
func (m *Metrics) CountEvents(n *node.Node) {
	c := m.events
	events := n.Subscribe(eventBuffer)
	c.wg.Go(func() {
		for e := range events.C {
			c.byKind.WithLabelValues(string(e.Kind)).Inc()
			c.missed.Add(float64(e.Missed))
			if e.Kind == node.SnapshotCreated {
				c.pauses.Observe(e.Stood.Seconds())
			}
		}
	})
}

// WaitForEvents blocks until the node is closed and its last event is counted.
func (m *Metrics) WaitForEvents() { m.events.wg.Wait() }
