package server_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
)

// A write is timed at every stage, on the leader and on the node that forwarded it.
func TestStagesOfAWriteAreTimed(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, configs := openThree(t, counterService)
		const writes = 20
		for _, cfg := range configs {
			c := openClient(t, cfg.Self().Client)
			for range writes {
				if _, err := c.Write(t.Context(), client.Command("incr")); err != nil {
					t.Fatal(err)
				}
			}
		}
		timed := map[string]float64{}
		for i, cfg := range configs {
			samples := parseMetrics(metricsText(t, cfg, "/metrics"))
			if samples[`connect_write_stage_seconds_count{stage="answer"}`] == 0 {
				t.Errorf("node %d: the answer stage has no samples", i+1)
			}
			for _, stage := range []string{"queue", "log", "replicate", "apply"} {
				timed[stage] += samples[`connect_write_stage_seconds_count{stage="`+stage+`"}`]
				took := samples[`connect_write_stage_seconds_sum{stage="`+stage+`"}`]
				if took < 0 || took > 1 {
					t.Errorf("node %d: %s took %v s", i+1, stage, took)
				}
			}
		}
		for stage, n := range timed {
			if n < 3*writes {
				t.Errorf("%s was timed for %v writes, want %d or more", stage, n, 3*writes)
			}
		}
	})
}

// parseMetrics returns the samples of a /metrics response, by name and labels.
func parseMetrics(text string) map[string]float64 {
	samples := map[string]float64{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
		if value != "" {
			name += "}"
		} else {
			name, value, _ = strings.Cut(strings.TrimSpace(line), " ")
		}
		if n, err := strconv.ParseFloat(value, 64); err == nil {
			samples[name] = n
		}
	}
	return samples
}
