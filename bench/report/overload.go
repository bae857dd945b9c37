package report

import (
	"fmt"
	"strings"
)

// Overload is the section that shows what becomes of the requests when there are more than the system can take.
func (r *Report) Overload() string {
	b := new(strings.Builder)
	b.WriteString(r.medians() + r.leftOut())
	if len(r.Runs) == 0 {
		return b.String()
	}
	b.WriteString("\n| limit | peak | offered | accepted | rejected | accepted / peak | p99 / p99 at the peak | " +
		"p99 of a rejection |\n|---|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		r.rowOfOverload(b, row.Name)
	}
	fmt.Fprintf(b, "\nOf the requests that were due, the load could not offer %.1f %% in the worst run.\n", 100*r.missed())
	return b.String()
}

func (r *Report) rowOfOverload(b *strings.Builder, row string) {
	var offered, accepted, refused, p50, p99, ofPeak, ofPeakP99, refusals []float64
	for _, run := range r.Runs {
		o := run.Overload
		if run.Row != row || o == nil {
			continue
		}
		offered, refused = append(offered, o.PerSecond+o.RefusedPerSecond), append(refused, o.RefusedPerSecond)
		accepted, ofPeak = append(accepted, o.PerSecond), append(ofPeak, o.PerSecond/run.PerSecond)
		p50, p99 = append(p50, o.Writes.P50), append(p99, o.Writes.P99)
		ofPeakP99, refusals = append(ofPeakP99, o.Writes.P99/run.Writes.P99), append(refusals, o.Refusals.P99)
	}
	if len(offered) == 0 {
		fmt.Fprintf(b, "| %s | – | – | – | – | – | – | – |\n", row)
		return
	}
	refusal := "–"
	if median(refused) > 0 {
		refusal = digits(1000*median(refusals)) + " µs"
	}
	peak, _ := r.figure(Connect, row)
	fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %.0f %% | %.1f | %s |\n", row, peak.cell(), thousands(median(offered)),
		figure{median(accepted), median(p50), median(p99)}.cell(), thousands(median(refused)), 100*median(ofPeak),
		median(ofPeakP99), refusal)
}

// missed returns the fraction of due requests that the load failed to send, in the worst run.
func (r *Report) missed() (most float64) {
	for _, run := range r.Runs {
		if o := run.Overload; o != nil && o.Missed > 0 {
			missed := float64(o.Missed)
			most = max(most, missed/(missed+(o.PerSecond+o.RefusedPerSecond)*o.Seconds))
		}
	}
	return most
}
