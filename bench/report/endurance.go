package report

import (
	"fmt"
	"strings"
)

// Endurance returns the section that shows whether the figures stay the same under a long, constant
// load. Each row was measured once, in order.
func (r *Report) Endurance() string {
	b := new(strings.Builder)
	b.WriteString(r.leftOut())
	if len(r.Runs) == 0 {
		return b.String()
	}
	slowest, fastest := r.Runs[0].PerSecond, r.Runs[0].PerSecond
	for _, run := range r.Runs {
		slowest, fastest = min(slowest, run.PerSecond), max(fastest, run.PerSecond)
	}
	fmt.Fprintf(b, "The slowest of %d rows of %v s had %.0f %% of the throughput of the fastest one.\n\n",
		len(r.Runs), r.Seconds, 100*slowest/fastest)
	b.WriteString("|  | writes per second | memory of the three servers | their directories |\n|---|---|---|---|\n")
	for _, run := range r.Runs {
		f, _ := r.figure(run.System, run.Row)
		fmt.Fprintf(b, "| %s | %s | %s | %s |\n", run.Row, f.cell(), Bytes(run.Footprint.Memory), Bytes(run.Footprint.Disk))
	}
	return b.String()
}
