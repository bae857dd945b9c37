package report

import (
	"fmt"
	"slices"
	"strings"
)

// HeadlineRuns is the minimum number of repetitions behind a ratio in the headline table.
const HeadlineRuns = 7

// Comparison compares Connect with another system in one row.
type Comparison struct {
	// Workload describes the workload, and Row names the row that measures it.
	Workload, Row string
	// Connect and Other are system names.
	Connect, Other string
	// Difference explains how the two systems differ in the work that they do per request.
	Difference string
}

// PairedRatios returns Connect's throughput divided by the other system's, for each repetition that has measured both.
func (r *Report) PairedRatios(c Comparison) (ratios []float64) {
	for _, ours := range r.Runs {
		if ours.System != c.Connect || ours.Row != c.Row {
			continue
		}
		for _, theirs := range r.Runs {
			isCounterpart := theirs.System == c.Other && theirs.Row == c.Row && theirs.Repetition == ours.Repetition
			if isCounterpart && theirs.PerSecond > 0 {
				ratios = append(ratios, ours.PerSecond/theirs.PerSecond)
			}
		}
	}
	return ratios
}

// Headlines renders a table of the comparisons.
func (r *Report) Headlines(comparisons []Comparison) string {
	b := new(strings.Builder)
	f := &r.Machine
	b.WriteString("| requests per second (p50 / p99 in ms) | Connect | compared with | ratio (range) | what differs |\n|---|---|---|---|---|\n")
	var runs []int
	for _, c := range comparisons {
		ratios := r.PairedRatios(c)
		if len(ratios) == 0 {
			continue
		}
		runs = append(runs, len(ratios))

		ours, _ := r.summary(c.Connect, c.Row)
		theirs, _ := r.summary(c.Other, c.Row)
		fmt.Fprintf(b, "| %s | %s | %s: %s | %s | %s |\n", c.Workload, ours.cell(), r.title(c.Other), theirs.cell(),
			ratioCell(ours.perSecond/theirs.perSecond, ratios), c.Difference)
	}

	b.WriteString("\nEvery system fsyncs before it acknowledges a write. ")
	fmt.Fprintf(b, "%s, %d cores, one disk for all replicas (an fsync takes %.2f ms), %s, commit `%s`.\n", f.Processor, f.Cores, f.Sync.P50,
		f.Time.Format("January 2006"), f.Commit)
	if len(runs) > 0 {
		fmt.Fprintf(b, "The median of %s of %v s. A ratio is the quotient of the two medians, and its range covers each run's own ratio.\n",
			Count(slices.Min(runs), "alternating run"), r.Seconds)
	}
	return b.String()
}

// ratioCell formats the quotient of the median rates, which [Report.Ratios] also prints, and the range of the runs' ratios. A range
// that includes 1 does not show which system is faster.
func ratioCell(ratio float64, ratios []float64) string {
	lowest, highest := slices.Min(ratios), slices.Max(ratios)
	switch {
	case lowest <= 1 && highest >= 1:
		return fmt.Sprintf("about equal (%.2f–%.2f)", lowest, highest)
	case lowest < 1.1: // One decimal could round a bound to 1.
		return fmt.Sprintf("× %.2f (%.2f–%.2f)", ratio, lowest, highest)
	default:
		return fmt.Sprintf("× %.1f (%.1f–%.1f)", ratio, lowest, highest)
	}
}

func (r *Report) title(system string) string {
	for _, s := range r.Systems {
		if s.Name == system {
			return s.Title
		}
	}
	return system
}
