package report

import (
	"fmt"
	"strings"
)

// Groups renders the table of write throughput by number of Raft groups, for Connect and dragonboat.
func (r *Report) Groups() string {
	b := new(strings.Builder)
	b.WriteString(r.caption() + r.excludedRuns())
	b.WriteString("\n| groups | Connect, writes/s | dragonboat, writes/s | Connect against 1 group | Connect against dragonboat |\n" +
		"|---|---|---|---|---|\n")
	single, _ := r.summary(Connect, Count(1, "group"))
	for _, row := range r.Rows {
		connect, _ := r.summary(Connect, row.Name)
		dragonboat, _ := r.summary(Dragonboat, row.Name)
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", row.Name, r.cell(Connect, row.Name), r.cell(Dragonboat, row.Name),
			connect.ratioTo(single), connect.ratioTo(dragonboat))
	}
	return b.String()
}

// ratioTo formats the ratio of two throughputs, or returns a dash if either is missing.
func (f summary) ratioTo(other summary) string {
	if f.perSecond == 0 || other.perSecond == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", f.perSecond/other.perSecond)
}
