package metrics

import (
	"slices"
	"testing"
)

// With many groups the age of a snapshot is that of the oldest one, and no sum that grows with the groups.
func TestFiguresOfManyGroupsAreAddedByKind(t *testing.T) {
	t.Parallel()
	of := func(failed, age, standstill float64) []groupMetric {
		return []groupMetric{{name: "connect_raft_failed", value: failed}, {name: "connect_raft_snapshot_age_seconds", value: age},
			{name: "connect_raft_standstill_seconds_total", value: standstill}}
	}
	sum := of(1, 60, 2)
	addMetrics(sum, of(0, 90, 3))
	addMetrics(sum, of(1, 30, 4))
	if want := of(2, 90, 9); !slices.Equal(sum, want) {
		t.Errorf("got %v, want %v", sum, want)
	}
}
