package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// With the default flags, every study repeats, and only the README's rows get more runs, even if one of them fails.
func TestRepetitions(t *testing.T) {
	o := &options{repetitions: 3, duration: time.Second, out: t.TempDir()}
	results := make(map[string]*report.Report)
	for _, s := range allStudies(systems(), publishedSizes(), "", growthKeys()) {
		failsOnce := s.name == "figures"
		measure := func(_ context.Context, j *job, _ time.Duration, _ int) (runs []report.Run, _ error) {
			if failsOnce && j.Name == report.Etcd {
				failsOnce = false
				return nil, errors.New("no leader")
			}
			for _, row := range j.rows {
				outcome := trial.Outcome{Row: row.Name, Result: &load.Result{PerSecond: 1}}
				runs = append(runs, report.Run{System: j.Name, Outcome: outcome})
			}
			return runs, nil
		}

		r, err := o.measureStudy(t.Context(), s, new(machine.Info), measure)
		if err != nil {
			t.Fatal(err)
		}
		results[s.name] = r
		hasHeadlines := s.name == "figures"
		if fewest, most := r.RunCounts(); !hasHeadlines && (fewest < 3 || most != fewest) {
			t.Errorf("%s has %d to %d runs, want the same number in all rows, and at least 3", s.name, fewest, most)
		}
	}

	for _, c := range comparisons() {
		if runs := len(results["figures"].PairedRatios(c)); runs != report.HeadlineRuns {
			t.Errorf("%s has %d runs, want %d", c.Workload, runs, report.HeadlineRuns)
		}
	}
	for _, run := range results["figures"].Runs {
		isUnneeded := run.System == "redis" || run.Row == write4KiB
		if isUnneeded && run.Repetition > o.repetitions {
			t.Errorf("%s has run %q in repetition %d", run.System, run.Row, run.Repetition)
		}
	}
}
