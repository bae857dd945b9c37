package report

import (
	"fmt"
	"slices"
	"strings"
)

// Failover returns the section with each system's time without writes after its leader was killed.
func (r *Report) Failover() string {
	b := new(strings.Builder)
	b.WriteString("| time without writes | kills | median | maximum |\n|---|---|---|---|\n")
	for _, s := range r.Systems {
		seconds := r.values(s.Name, r.Rows[0].Name, func(run Run) float64 { return run.FailoverSeconds })
		if len(seconds) > 0 {
			fmt.Fprintf(b, "| %s | %d | %.2f s | %.2f s |\n", s.Title, len(seconds), median(seconds), slices.Max(seconds))
		}
	}
	return b.String() + r.leftOut()
}
