package metrics

import (
	"slices"
	"testing"
)

// Across groups, the snapshot age is aggregated as a maximum, and the other metrics as sums.
func TestGroupMetricsAreAggregatedByKind(t *testing.T) {
	t.Parallel()
	metricsOf := func(failed, age, blocked float64) []groupMetric {
		return []groupMetric{{name: "connect_raft_failed", value: failed}, {name: "connect_raft_snapshot_age_seconds", value: age},
			{name: "connect_raft_standstill_seconds_total", value: blocked}}
	}
	sum := metricsOf(1, 60, 2)
	addMetrics(sum, metricsOf(0, 90, 3))
	addMetrics(sum, metricsOf(1, 30, 4))
	if want := metricsOf(2, 90, 9); !slices.Equal(sum, want) {
		t.Errorf("got %v, want %v", sum, want)
	}
}
