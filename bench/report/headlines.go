package report

import (
	"fmt"
	"strings"
)

// Comparison compares Connect with another system in one row.
type Comparison struct {
	// Work describes the workload, and Row names the row that measures it.
	Work, Row string
	// Connect and Other are system names.
	Connect, Other string
	// Difference explains how the two systems differ in the work that they do per request.
	Difference string
}

// Headlines is the section for the README: a line for each comparison, and one picture.
func (r *Report) Headlines(comparisons []Comparison, picture string) string {
	b := new(strings.Builder)
	f := &r.Facts
	b.WriteString("| requests per second | Connect | compared with | ratio | what differs |\n|---|---|---|---|---|\n")
	for _, c := range comparisons {
		ours, measured := r.figure(c.Connect, c.Row)
		theirs, compared := r.figure(c.Other, c.Row)
		if !measured || !compared || theirs.perSecond == 0 {
			continue
		}
		fmt.Fprintf(b, "| %s | %s | %s: %s | × %.1f | %s |\n", c.Work, thousands(ours.perSecond), r.title(c.Other),
			thousands(theirs.perSecond), ours.perSecond/theirs.perSecond, c.Difference)
	}
	fmt.Fprintf(b, "\n![requests per second](%s)\n\n", picture)
	b.WriteString("Every system fsyncs before it acknowledges a write. ")
	fmt.Fprintf(b, "%s, %d cores, one disk for all replicas (an fsync takes %.2f ms), %s.\n", f.Processor, f.Cores, f.Sync.P50,
		f.Time.Format("January 2006"))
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
