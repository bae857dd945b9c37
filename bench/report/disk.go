package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Disk returns a table with a column for each system, and lines for each metric and for the row named writes.
func (r *Report) Disk(writes string) string {
	var lines []string
	cells := map[[2]string]string{}
	set := func(line, system, text string) {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
		cells[[2]string{line, system}] = text
	}

	samples := map[[2]string][]float64{}
	for _, run := range r.Runs {
		for _, metric := range run.Metrics {
			line := run.Row + ": " + metric.Name
			cell := [2]string{line, run.System}
			samples[cell] = append(samples[cell], metric.Value)
			set(line, run.System, medianAndRange(samples[cell], digits))
		}
	}

	b := new(strings.Builder)
	fmt.Fprintf(b, "The median of %s, each with new nodes, and the range in parentheses. Writes without a join last %v s.\n%s\n| case |",
		Count(r.Repetitions, "run"), r.Seconds, r.excludedRuns())
	for _, system := range r.Systems {
		fmt.Fprintf(b, " %s |", system.Title)
		if s, ok := r.summary(system.Name, writes); ok {
			set(writes+": per second", system.Name, thousands(s.perSecond))
			p99 := r.values(system.Name, writes, func(run Run) float64 { return run.Writes.P99 })
			set(writes+": p99, in ms", system.Name, medianAndRange(p99, digits))
		}
	}
	fmt.Fprintf(b, "\n|---|%s\n", strings.Repeat("---|", len(r.Systems)))
	for _, line := range lines {
		fmt.Fprintf(b, "| %s |", line)
		for _, system := range r.Systems {
			fmt.Fprintf(b, " %s |", cmp.Or(cells[[2]string{line, system.Name}], "–"))
		}
		b.WriteString("\n")
	}
	return b.String()
}

// medianAndRange omits the range if it disappears in rounding.
func medianAndRange(values []float64, format func(float64) string) string {
	lowest, highest := format(slices.Min(values)), format(slices.Max(values))
	if lowest == highest {
		return lowest
	}
	return fmt.Sprintf("%s (%s–%s)", format(median(values)), lowest, highest)
}
