package report_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

func TestDelaysListsOnlyTheRowsOfEachKind(t *testing.T) {
	run := func(system, row string) report.Run {
		return report.Run{System: system, Outcome: trial.Outcome{Row: row, Result: &load.Result{PerSecond: 100}}}
	}
	r := &report.Report{
		Systems: []report.System{{Name: "a", Kind: "libraries"}, {Name: "b", Kind: "servers"}},
		Rows:    []trial.Row{{Name: "near"}, {Name: "far"}},
		Runs:    []report.Run{run("a", "near"), run("b", "near"), run("b", "far")},
	}

	if got := r.Delays(); strings.Count(got, "| near | 100") != 2 || strings.Count(got, "| far |") != 1 {
		t.Errorf("want the row near in both tables, and far in one:\n%s", got)
	}
}
