package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// Watches renders the table of watch latency, memory use and write throughput.
func (r *Report) Watches() string {
	b := new(strings.Builder)
	b.WriteString(r.excludedRuns())
	fmt.Fprintf(b, "The median of all rounds of %s, and the range in parentheses. Each phase lasts %v s. Delays are in "+
		"milliseconds. The memory is the largest of any round.\n\n", Count(r.Repetitions, "run"), r.Seconds)
	b.WriteString("|  | p50 | p99 | longest | missing | writes per second without watchers | with | with / without | " +
		"nodes' memory per watcher | client's |\n|---|---|---|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		r.writeWatchRow(b, row.Name)
	}
	for _, run := range r.Runs {
		if f := run.Watches; f != nil && f.TransientErrors > 0 {
			fmt.Fprintf(b, "\nIn a round of %q, %d changes were sent again or answers were unconfirmed.\n", run.Row, f.TransientErrors)
		}
	}
	return b.String()
}

func (r *Report) writeWatchRow(b *strings.Builder, row string) {
	var p50, p99, longest, without, with, ratios []float64
	var worst trial.Watches
	for _, run := range r.Runs {
		f := run.Watches
		if run.Row != row || f == nil {
			continue
		}
		p50, p99, longest = append(p50, f.Delays.P50), append(p99, f.Delays.P99), append(longest, f.Delays.Longest)
		worst.Missing += f.Missing
		worst.NodeBytes, worst.ClientBytes = max(worst.NodeBytes, f.NodeBytes), max(worst.ClientBytes, f.ClientBytes)
		if f.BaselineRate > 0 {
			without, with, ratios = append(without, f.BaselineRate), append(with, run.PerSecond), append(ratios, run.PerSecond/f.BaselineRate)
		}
	}
	if len(p50) == 0 {
		return
	}
	fmt.Fprintf(b, "| %s | %s | %s | %s | %d | ", row, digits(median(p50)), medianAndRange(p99, digits),
		medianAndRange(longest, digits), worst.Missing)
	if len(ratios) == 0 {
		fmt.Fprintf(b, "– | – | – | %s | %s |\n", Bytes(worst.NodeBytes), Bytes(worst.ClientBytes))
		return
	}
	fmt.Fprintf(b, "%s | %s | %.0f %% (%.0f–%.0f) | – | – |\n", thousands(median(without)), thousands(median(with)),
		100*median(ratios), 100*slices.Min(ratios), 100*slices.Max(ratios))
}
