package metrics

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

func TestHistoryTimeSeries(t *testing.T) {
	t.Parallel()
	m := New(nil)
	var syncs, updates uint64
	m.AddWatches(func() admin.Watchers { return admin.Watchers{Updates: updates} })
	f := m.NewHistory(func() (uint64, time.Duration) { return syncs, time.Duration(syncs) * 4 * time.Millisecond })
	now := time.Now()
	f.Sample(now)
	for i := range 1000 {
		took := time.Millisecond
		if i%20 == 0 {
			took = 100 * time.Millisecond
		}
		m.Observe(nil, commands.Write, nil, nil, took)
	}
	m.Observe(nil, commands.Write, nil, node.ErrOverloaded, time.Millisecond)
	m.Observe(nil, commands.Read, nil, errors.New("lost"), time.Hour)
	syncs, updates = 10, 35
	f.Sample(now.Add(SamplePeriod))
	f.Sample(now.Add(4 * SamplePeriod)) // two periods are missing
	r := f.TimeSeries()
	for _, column := range []struct {
		name string
		got  []float64
		want [4]float64
	}{
		{"writes", r.Writes, [4]float64{200, unknown, unknown, 0}},
		{"reads", r.Reads, [4]float64{0, unknown, unknown, 0}},
		{"failed", r.Failed, [4]float64{0.4, unknown, unknown, 0}},
		{"updates", r.Updates, [4]float64{7, unknown, unknown, 0}},
		{"sync", r.Sync, [4]float64{0.004, unknown, unknown, unknown}},
		{"read p99", r.ReadP99, [4]float64{26.2, unknown, unknown, unknown}}, // the last bound
	} {
		if len(column.got) != 4 || [4]float64(column.got) != column.want {
			t.Errorf("%s: got %v, want %v", column.name, column.got, column.want)
		}
	}
	// Buckets double, so a quantile is within a factor of two.
	for name, pair := range map[string][2]float64{"p50": {r.WriteP50[0], 0.001}, "p99": {r.WriteP99[0], 0.1}} {
		if math.Abs(math.Log2(pair[0]/pair[1])) > 1 {
			t.Errorf("the %s of writes is %v s, want about %v", name, pair[0], pair[1])
		}
	}
	for range 2 * maxPoints {
		now = now.Add(SamplePeriod)
		f.Sample(now)
	}
	if n := len(f.TimeSeries().Writes); n != maxPoints || len(f.last) != minuteSamples+1 {
		t.Errorf("got %d points and %d samples, want maxPoints and minuteSamples+1", n, len(f.last))
	}
}
