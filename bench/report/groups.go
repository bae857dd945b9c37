package report

import (
	"fmt"
	"strings"
)

// Groups returns the section that compares Connect's write throughput in many groups with that in one group, and with dragonboat's.
func (r *Report) Groups() string {
	b := new(strings.Builder)
	b.WriteString(r.medians() + r.leftOut())
	b.WriteString("\n| groups | Connect, writes/s | dragonboat, writes/s | Connect against 1 group | Connect against dragonboat |\n" +
		"|---|---|---|---|---|\n")
	single, _ := r.figure(Connect, Count(1, "group"))
	for _, row := range r.Rows {
		connect, _ := r.figure(Connect, row.Name)
		dragonboat, _ := r.figure(Dragonboat, row.Name)
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", row.Name, r.cell(Connect, row.Name), r.cell(Dragonboat, row.Name),
			connect.against(single), connect.against(dragonboat))
	}
	return b.String()
}

// against returns the ratio of two throughputs, or a dash if one was not measured.
func (f figure) against(other figure) string {
	if f.perSecond == 0 || other.perSecond == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", f.perSecond/other.perSecond)
}
