package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// Delays returns a table for each kind of system, with the throughput and latency in the rows that this kind has run.
func (r *Report) Delays() string {
	b := new(strings.Builder)
	b.WriteString(r.caption() + r.excludedRuns())
	for _, kind := range r.kinds() {
		systems, part := r.systemsOf(kind), *r
		part.Rows = slices.DeleteFunc(slices.Clone(r.Rows), func(row trial.Row) bool {
			return !slices.ContainsFunc(systems, func(s System) bool {
				_, hasRun := r.summary(s.Name, row.Name)
				return hasRun
			})
		})
		part.table(b, capitalize(kind), titles(systems), func(column int, row string) string { return r.cell(systems[column].Name, row) })
	}
	return b.String()
}

// Faults returns a table with the medians of each system after each failure.
func (r *Report) Faults() string {
	b := new(strings.Builder)
	b.WriteString("| the leader | system | failures | pause, in ms | latency recovers after, in ms | failed requests |\n|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		for _, system := range r.Systems {
			pauses := r.metric(system.Name, row.Name, trial.PauseMetric)
			if len(pauses) == 0 {
				continue
			}
			recovery := median(r.metric(system.Name, row.Name, trial.RecoveryMetric))
			recoveryText := thousands(recovery)
			// Some requests are still slow in the last half second.
			if _, after := row.Failure.Durations(); recovery > float64(after.Milliseconds()-500) {
				recoveryText = "not within " + after.String()
			}
			fmt.Fprintf(b, "| %s | %s | %d | %s | %s | %.0f |\n", row.Name, system.Title, len(pauses), thousands(median(pauses)), recoveryText,
				median(r.metric(system.Name, row.Name, trial.FailedMetric)))
		}
	}
	return b.String() + r.excludedRuns()
}

// metric returns the sorted values of a metric in all runs of a row.
func (r *Report) metric(system, row, name string) (values []float64) {
	for _, run := range r.Runs {
		for _, m := range run.Metrics {
			if run.System == system && run.Row == row && m.Name == name {
				values = append(values, m.Value)
			}
		}
	}
	slices.Sort(values)
	return values
}
