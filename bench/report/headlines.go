package report

import (
	"cmp"
	"fmt"
	"strings"
)

// Comparison compares Connect with another system in one row.
type Comparison struct {
	// Workload describes the workload, and Row names the row that measures it.
	Workload, Row string
	// Source is the report that has the row, if another study measures it.
	Source *Report
	// Connect and Other are system names.
	Connect, Other string
	// Difference explains how the two systems differ in the work that they do per request.
	Difference string
}

// Headlines renders the summary for the README: a table of the comparisons, and a link to the chart.
func (r *Report) Headlines(comparisons []Comparison, chart string) string {
	b := new(strings.Builder)
	f := &r.Machine
	b.WriteString("| requests per second (p50 / p99 in ms) | Connect | compared with | ratio | what differs |\n|---|---|---|---|---|\n")
	for _, c := range comparisons {
		source := cmp.Or(c.Source, r)
		ours, measured := source.summary(c.Connect, c.Row)
		theirs, compared := source.summary(c.Other, c.Row)
		if !measured || !compared || theirs.perSecond == 0 {
			continue
		}
		fmt.Fprintf(b, "| %s | %s | %s: %s | × %.1f | %s |\n", c.Workload, ours.cell(), source.title(c.Other),
			theirs.cell(), ours.perSecond/theirs.perSecond, c.Difference)
	}
	fmt.Fprintf(b, "\n![requests per second](%s)\n\n", chart)
	b.WriteString("Every system fsyncs before it acknowledges a write. ")
	fmt.Fprintf(b, "%s, %d cores, one disk for all replicas (an fsync takes %.2f ms), %s.\n", f.Processor, f.Cores, f.Sync.P50,
		f.Time.Format("January 2006"))
	b.WriteString(r.caption())
	return b.String()
}

func (r *Report) title(system string) string {
	for _, s := range r.Systems {
		if s.Name == system {
			return s.Title
		}
	}
	return system
}
