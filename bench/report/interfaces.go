package report

import (
	"fmt"
	"slices"
	"strings"
)

// Line identifies a metric of a row.
type Line struct{ Row, Metric string }

// Interfaces returns a table with a column for each system. It has the given lines, or all if there are none.
func (r *Report) Interfaces(wanted ...Line) string {
	samples := map[Line]map[string][]float64{} // by system
	var lines []Line
	for _, row := range r.Rows {
		for _, run := range r.Runs {
			for _, metric := range run.Metrics {
				line := Line{run.Row, metric.Name}
				isWanted := len(wanted) == 0 || slices.Contains(wanted, line)
				if run.Row != row.Name || !isWanted {
					continue
				}
				if samples[line] == nil {
					samples[line], lines = map[string][]float64{}, append(lines, line)
				}
				samples[line][run.System] = append(samples[line][run.System], metric.Value)
			}
		}
	}

	b := new(strings.Builder)
	fmt.Fprintf(b, "%s. etcd %s, NATS %s.\n%s\n| case | %s |\n|---|%s\n", r.medianAndRangeOfRuns(), r.Machine.Versions["etcd"],
		r.Machine.Versions["nats-server"], r.excludedRuns(), strings.Join(titles(r.Systems), " | "), strings.Repeat("---|", len(r.Systems)))
	for _, line := range lines {
		fmt.Fprintf(b, "| %s: %s |", line.Row, line.Metric)
		for _, system := range r.Systems {
			cell := "–"
			if values := samples[line][system.Name]; len(values) > 0 {
				cell = medianAndRange(values, figure)
			}
			fmt.Fprintf(b, " %s |", cell)
		}
		b.WriteString("\n")
	}
	return b.String()
}
