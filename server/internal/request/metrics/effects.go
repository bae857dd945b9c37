package metrics

import "github.com/prometheus/client_golang/prometheus"

// Effect holds the metrics of one declared effect.
type Effect struct {
	Name               string
	Pending, Abandoned int
	OldestAge          float64 // in seconds
	LastError          int64   // in Unix seconds
	Paused             bool
	Attempts, Failures uint64
	AbandonedItems     uint64
}

// AddEffects adds the metrics of effects. Each scrape calls collect once. Call AddEffects before Register.
func (m *Metrics) AddEffects(collect func() []Effect) {
	c := prometheus.CollectorFunc(func(metrics chan<- prometheus.Metric) {
		for _, e := range collect() {
			s := sample{metrics: metrics, label: "effect", value: e.Name}
			s.send("connect_effects_pending", "Number of outbox items in the groups that this node leads.", float64(e.Pending))
			s.send("connect_effects_oldest_age_seconds", "Age of the oldest outbox item in the groups that this node leads.", e.OldestAge)
			s.send("connect_effects_last_error_timestamp_seconds", "Unix time of the effect's last error, or 0.", float64(e.LastError))
			s.send("connect_effects_paused", "1 on a leader while effects are paused after a restore or recovery.", zeroOrOne(e.Paused))
			s.send("connect_effects_abandoned", "Number of calls that are still running after their timeout.", float64(e.Abandoned))
			s.send("connect_effect_attempts_total", "Total number of attempts started on this node.", float64(e.Attempts))
			s.send("connect_effect_failures_total", "Total number of failed attempts and abandoned items.", float64(e.Failures))
			s.send("connect_effect_abandoned_items_total", "Total number of items that expired or were canceled.", float64(e.AbandonedItems))
		}
	})
	m.own = append(m.own, c)
	m.registry.MustRegister(c)
}
