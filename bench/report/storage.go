package report

import (
	"fmt"
	"strings"
)

// Storage returns a table with a line for each metric, and a column for each state size.
func (r *Report) Storage() string {
	return r.metricTable(fmt.Sprintf("%s. Each phase lasts %v s.", r.medianAndRangeOfRuns(), r.Seconds))
}

// Snapshots returns a table with a line for each metric, and a column for each value of snapshot.bytes.
func (r *Report) Snapshots() string { return r.metricTable(r.medianAndRangeOfRuns() + ".") }

// metricTable returns a caption, and a table with a line for each metric and a column for each row.
func (r *Report) metricTable(caption string) string {
	b := new(strings.Builder)
	fmt.Fprintf(b, "%s\n%s", caption, r.excludedRuns())
	if len(r.Runs) == 0 {
		return b.String()
	}
	b.WriteString("\n| state |")
	for _, row := range r.Rows {
		fmt.Fprintf(b, " %s |", row.Name)
	}
	fmt.Fprintf(b, "\n|---|%s\n", strings.Repeat("---|", len(r.Rows)))
	for i, metric := range r.Runs[0].Metrics {
		fmt.Fprintf(b, "| %s |", metric.Name)
		for _, row := range r.Rows {
			var values []float64
			for _, system := range r.Systems { // only one of them has the row
				values = append(values, r.values(system.Name, row.Name, func(run Run) float64 { return run.Metrics[i].Value })...)
			}
			cell := "–"
			if len(values) > 0 {
				cell = medianAndRange(values, figure)
			}
			fmt.Fprintf(b, " %s |", cell)
		}
		b.WriteString("\n")
	}
	return b.String()
}
