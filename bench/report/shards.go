package report

import (
	"fmt"
	"slices"
	"strings"
)

// Shards returns the section that compares the write throughput of each cluster layout with that of the first.
func (r *Report) Shards() string {
	b := new(strings.Builder)
	b.WriteString(r.medians() + r.leftOut())
	b.WriteString("\n| cluster | writes/s | range | against the first row |\n|---|---|---|---|\n")
	for _, row := range r.Rows {
		f, ok := r.figure(Connect, row.Name)
		if !ok {
			fmt.Fprintf(b, "| %s | – | – | – |\n", row.Name)
			continue
		}
		first, _ := r.figure(Connect, r.Rows[0].Name)
		rates := r.values(Connect, row.Name, func(run Run) float64 { return run.PerSecond })
		fmt.Fprintf(b, "| %s | %s | %s–%s | %s |\n", row.Name, thousands(f.perSecond), thousands(slices.Min(rates)),
			thousands(slices.Max(rates)), f.against(first))
	}
	return b.String()
}
