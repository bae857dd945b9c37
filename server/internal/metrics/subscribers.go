package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/operate/admin"
)

// answersSent is the metric from which History takes the rate of answers.
const answersSent = "connect_subscriber_answers_total"

// AddSubscribers adds the metrics of followed reads, which call figures once in each scrape. Call it before Register
// and NewHistory.
func (m *Metrics) AddSubscribers(figures func() admin.Subscribers) {
	c := subscriberCollector{figures}
	m.own = append(m.own, c)
	m.registry.MustRegister(c)
}

type subscriberCollector struct{ figures func() admin.Subscribers }

func (c subscriberCollector) Describe(descs chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(c, descs)
}

func (c subscriberCollector) Collect(metrics chan<- prometheus.Metric) {
	s, plain := c.figures(), sample{metrics: metrics}
	plain.gauge("connect_subscribers", "Subscribers on this node, each of which follows one read.", float64(s.Count))
	plain.gauge("connect_subscribers_limit", "The value of limits.subscribers.", float64(s.Limit))
	plain.gauge("connect_subscribed_reads", "Distinct reads that are followed on this node.", float64(s.Reads))
	plain.gauge("connect_subscribed_bytes", "Memory that is counted for subscribers, their reads and the answers.", float64(s.Bytes))
	plain.gauge("connect_subscribed_limit_bytes", "The value of limits.subscribed_bytes.", float64(s.LimitBytes))
	plain.counter("connect_subscribed_read_runs_total", "Runs of followed reads.", float64(s.Runs))
	plain.counter(answersSent, "Answers that were sent to subscribers.", float64(s.Answers))
	plain.counter("connect_subscribers_refused_total", "Subscribers that a limit has refused or ended.", float64(s.Refused))
}
