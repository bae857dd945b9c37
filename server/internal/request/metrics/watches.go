package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/operate/admin"
)

// responsesSent is the metric from which History computes the rate of watch responses.
const responsesSent = "connect_subscriber_answers_total"

// AddWatches adds the watch metrics. Each scrape calls stats once. Call AddWatches before Register and NewHistory.
func (m *Metrics) AddWatches(stats func() admin.Watchers) {
	c := prometheus.CollectorFunc(func(metrics chan<- prometheus.Metric) {
		s, plain := stats(), sample{metrics: metrics}
		plain.send("connect_subscribers", "Number of watchers on this node.", float64(s.Count))
		plain.send("connect_subscribers_limit", "The value of limits.subscribers.", float64(s.Limit))
		plain.send("connect_subscribed_reads", "Number of distinct reads being watched on this node.", float64(s.Reads))
		plain.send("connect_subscribed_bytes", "Memory accounted to watchers, including their queries and responses.", float64(s.Bytes))
		plain.send("connect_subscribed_limit_bytes", "The value of limits.subscribed_bytes.", float64(s.LimitBytes))
		plain.send("connect_subscribed_read_runs_total", "Total number of executions of watched reads.", float64(s.Runs))
		plain.send(responsesSent, "Total number of responses sent to watchers.", float64(s.Updates))
		plain.send("connect_subscribers_refused_total", "Watchers rejected or canceled because a limit was reached.", float64(s.Refused))
	})
	m.own = append(m.own, c)
	m.registry.MustRegister(c)
}
