package report

import (
	"fmt"
	"strings"
)

// Overload renders the table of accepted and rejected requests under a load that exceeds capacity.
func (r *Report) Overload() string {
	b := new(strings.Builder)
	b.WriteString(r.caption() + r.excludedRuns())
	if len(r.Runs) == 0 {
		return b.String()
	}
	b.WriteString("\n| limit | peak | offered | accepted | rejected | accepted / peak | p99 / p99 at the peak | " +
		"p99 of a rejection |\n|---|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		r.writeOverloadRow(b, row.Name)
	}
	fmt.Fprintf(b, "\nOf the requests that were due, the load could not offer %.1f %% in the worst run.\n", 100*r.missed())
	return b.String()
}

func (r *Report) writeOverloadRow(b *strings.Builder, row string) {
	var offered, accepted, rejected, p50, p99, rejectionP99 []float64
	for _, run := range r.Runs {
		o := run.Overload
		if run.Row != row || o == nil {
			continue
		}
		offered, rejected = append(offered, o.PerSecond+o.RejectedPerSecond), append(rejected, o.RejectedPerSecond)
		accepted = append(accepted, o.PerSecond)
		p50, p99 = append(p50, o.Writes.P50), append(p99, o.Writes.P99)
		rejectionP99 = append(rejectionP99, o.Rejections.P99)
	}
	if len(offered) == 0 {
		fmt.Fprintf(b, "| %s | – | – | – | – | – | – | – |\n", row)
		return
	}
	rejection := "–"
	if median(rejected) > 0 {
		rejection = digits(1000*median(rejectionP99)) + " µs"
	}
	peak, _ := r.summary(Connect, row)
	fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %.0f %% | %.1f | %s |\n", row, peak.cell(), thousands(median(offered)),
		summary{median(accepted), median(p50), median(p99)}.cell(), thousands(median(rejected)),
		100*median(accepted)/peak.perSecond, median(p99)/peak.p99, rejection)
}

// missed returns the fraction of scheduled requests that the load generator failed to send, in the worst run.
func (r *Report) missed() (largest float64) {
	for _, run := range r.Runs {
		if o := run.Overload; o != nil && o.Missed > 0 {
			missed := float64(o.Missed)
			largest = max(largest, missed/(missed+(o.PerSecond+o.RejectedPerSecond)*o.Seconds))
		}
	}
	return largest
}
