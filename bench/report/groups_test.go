package report_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

func TestGroups(t *testing.T) {
	run := func(system, row string, perSecond float64) report.Run {
		return report.Run{System: system, Outcome: trial.Outcome{Row: row,
			Result: &load.Result{PerSecond: perSecond, All: load.Latencies{Count: 1, P50: 1, P99: 2}}}}
	}
	r := &report.Report{
		Rows: []trial.Row{{Name: "1 group"}, {Name: "24 groups"}},
		Runs: []report.Run{run(report.Connect, "1 group", 800), run(report.Connect, "24 groups", 600),
			run(report.Dragonboat, "24 groups", 200)},
	}
	want := "| 1 group | 800 (1.0 / 2.0) | – | 1.00 | – |\n| 24 groups | 600 (1.0 / 2.0) | 200 (1.0 / 2.0) | 0.75 | 3.00 |\n"
	if got := r.Groups(); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant the rows\n%s", got, want)
	}
}
