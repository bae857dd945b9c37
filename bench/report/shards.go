package report

import (
	"fmt"
	"slices"
	"strings"
)

// Shards renders the table of write throughput by cluster layout. The first layout is the baseline.
func (r *Report) Shards() string {
	b := new(strings.Builder)
	b.WriteString(r.caption() + r.excludedRuns())
	b.WriteString("\n| cluster | writes/s | range | against the first row |\n|---|---|---|---|\n")
	for _, row := range r.Rows {
		f, ok := r.summary(Connect, row.Name)
		if !ok {
			fmt.Fprintf(b, "| %s | – | – | – |\n", row.Name)
			continue
		}
		first, _ := r.summary(Connect, r.Rows[0].Name)
		rates := r.values(Connect, row.Name, func(run Run) float64 { return run.PerSecond })
		fmt.Fprintf(b, "| %s | %s | %s–%s | %s |\n", row.Name, thousands(f.perSecond), thousands(slices.Min(rates)),
			thousands(slices.Max(rates)), f.ratioTo(first))
	}
	return b.String()
}
