package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The admin API, /metrics, Options.Registry and INFO report the same watch statistics.
func TestWatchMetrics(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, cfg, registry := newBoardService(), threeConfigs(t)[0], prometheus.NewRegistry()
		cfg.Members, cfg.Limits.Subscribers = cfg.Members[:1], 5
		s := openWith(t, cfg, b.service(), server.Options{Registry: registry})
		time.Sleep(time.Second) // virtual time; the history has its first sample
		var all []seqConsumer[string]
		for _, key := range []string{"a", "a", "a", "b", "b"} {
			f := startConsumer(t, b.note.Watch(t.Context(), s, key))
			f.expect("", errBlank)
			all = append(all, f)
		}
		startConsumer(t, b.note.Watch(t.Context(), s, "c")).expectLast(statemachine.ErrWatchLimit)
		b.set(t, s, "a", "new")
		for _, f := range all[:3] {
			f.expect("new", nil)
		}
		time.Sleep(11 * time.Second) // virtual time; two periods of the history

		var status admin.Status
		if err := json.Unmarshal([]byte(metricsText(t, cfg, "/v1/status?recent=true")), &status); err != nil || status.Watchers == nil {
			t.Fatalf("status: %+v, %v", status, err)
		}
		got := *status.Watchers
		want := admin.Watchers{Count: 5, Limit: 5, Reads: 2, Bytes: got.Bytes, LimitBytes: 256 << 20, Runs: uint64(b.runs.Load()),
			Updates: 8, Refused: 1}
		if got != want || got.Bytes < 5*256 {
			t.Errorf("Watchers = %+v, want %+v with at least 256 bytes per watcher", got, want)
		}
		updates := 0.0
		for _, rate := range status.Recent.TimeSeries.Updates {
			updates += rate * status.Recent.TimeSeries.PeriodSeconds
		}
		if updates < 7.9 || updates > 8.1 {
			t.Errorf("update rates = %v, want 8 updates in total", status.Recent.TimeSeries.Updates)
		}

		var cluster overview.Cluster
		if err := json.Unmarshal([]byte(metricsText(t, cfg, "/v1/cluster")), &cluster); err != nil ||
			cluster.Watchers.Count != 5 || cluster.Watchers.Warning != "member 1 uses 100 % of limits.subscribers" {
			t.Errorf("the overview has %+v, %v", cluster.Watchers, err)
		}

		metrics := map[string]float64{
			"connect_subscribers": 5, "connect_subscribers_limit": 5, "connect_subscribed_reads": 2,
			"connect_subscribed_bytes": float64(want.Bytes), "connect_subscribed_limit_bytes": 256 << 20,
			"connect_subscribed_read_runs_total": float64(want.Runs), "connect_subscriber_answers_total": 8,
			"connect_subscribers_refused_total": 1,
		}
		scrape := metricsText(t, cfg, "/metrics")
		for name, value := range metrics {
			if line := fmt.Sprintf("\n%s %v\n", name, value); !strings.Contains(scrape, line) {
				t.Errorf("/metrics lacks %q", line)
			}
		}
		if got := subscriberMetrics(t, registry); !maps.Equal(got, metrics) {
			t.Errorf("the registry has %v, want %v", got, metrics)
		}

		c := dial(t, cfg)
		c.send("info subscribers\r\nquit\r\n")
		section := fmt.Sprintf("# Subscribers\r\nsubscribers:5\r\nsubscribers_limit:5\r\nsubscribed_reads:2\r\nsubscribed_bytes:%d\r\n"+
			"subscribed_limit_bytes:268435456\r\nsubscribed_read_runs:%d\r\nsubscriber_answers:8\r\nsubscribers_refused:1\r\n",
			want.Bytes, want.Runs)
		if info, err := io.ReadAll(c.in); err != nil || !strings.Contains(string(info), section) {
			t.Errorf("INFO = %q, %v, want %q", info, err, section)
		}

		closeServer(t, s)
		if left := subscriberMetrics(t, registry); len(left) > 0 {
			t.Errorf("metrics after Close = %v, want none", left)
		}
	})
}

func subscriberMetrics(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		if m := f.GetMetric()[0]; strings.HasPrefix(f.GetName(), "connect_subscribe") {
			values[f.GetName()] = m.GetGauge().GetValue() + m.GetCounter().GetValue() // the other one is 0
		}
	}
	return values
}
