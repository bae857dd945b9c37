package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// AddTimers adds the metrics of timers and index builds. Each scrape calls both functions once. Call AddTimers before Register.
func (m *Metrics) AddTimers(collect func() (pending int64, lateness time.Duration), blockedBuilds func() int) {
	c := prometheus.CollectorFunc(func(metrics chan<- prometheus.Metric) {
		pending, lateness := collect()
		s := sample{metrics: metrics}
		s.send("connect_timers_pending", "Number of timers in the groups that this node leads.", float64(pending))
		s.send("connect_timers_lateness_seconds", "Time for which the earliest timer on this node has been overdue.", lateness.Seconds())
		s.send("connect_index_builds_blocked", "Number of blocked index builds in the groups that this node leads.", float64(blockedBuilds()))
	})
	m.own = append(m.own, c)
	m.registry.MustRegister(c)
}
