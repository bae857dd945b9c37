package report

import (
	"fmt"
	"strings"
)

// Recovery returns the section with the restart times.
func (r *Report) Recovery() string {
	b := new(strings.Builder)
	fmt.Fprintf(b, "%s.\n%s", r.medianOf("restart"), r.excludedRuns())
	b.WriteString("\n| commands in the log | its size | read | apply | open | complete | complete / read |\n" +
		"|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		var sizes, reads, applies, opens, completes []float64
		for _, run := range r.Runs {
			if t := run.Recovery; t != nil && run.Row == row.Name {
				sizes, reads = append(sizes, float64(t.LogBytes)), append(reads, t.Read)
				applies = append(applies, t.Apply)
				opens, completes = append(opens, t.Open), append(completes, t.Complete)
			}
		}
		if len(reads) == 0 {
			fmt.Fprintf(b, "| %s | – | – | – | – | – | – |\n", row.Name)
			continue
		}
		read, complete := median(reads), median(completes)
		fmt.Fprintf(b, "| %s | %s | %s s | %s s | %s s | %s s | %.1f |\n", row.Name, Bytes(int64(median(sizes))), digits(read),
			digits(median(applies)), digits(median(opens)), digits(complete), complete/read)
	}
	return b.String()
}
