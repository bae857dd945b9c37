package report

import (
	"fmt"
	"strings"
)

// Growth returns a table for each size, with a line for each metric and a column for each system. It omits the memory limit, which
// the method states, and the CPU time, which mirrors the throughput because the load uses all cores.
func (r *Report) Growth() string {
	b := new(strings.Builder)
	fmt.Fprintf(b, "%s. The steady load lasts %v s.\n%s", r.medianAndRangeOfRuns(), r.Seconds, r.excludedRuns())
	if len(r.Runs) == 0 {
		return b.String()
	}

	for _, row := range r.Rows {
		fmt.Fprintf(b, "\n| %s | %s |\n|---|%s\n", row.Name, strings.Join(titles(r.Systems), " | "), strings.Repeat("---|", len(r.Systems)))
		for i, metric := range r.Runs[0].Metrics {
			if strings.Contains(metric.Name, "memory limit") || strings.Contains(metric.Name, "CPU time") {
				continue
			}

			fmt.Fprintf(b, "| %s |", metric.Name)
			for _, system := range r.Systems {
				cell := "–"
				if values := r.values(system.Name, row.Name, func(run Run) float64 { return run.Metrics[i].Value }); len(values) > 0 {
					cell = medianAndRange(values, figure)
				}
				fmt.Fprintf(b, " %s |", cell)
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}
