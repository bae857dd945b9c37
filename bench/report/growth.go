package report

import (
	"fmt"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// Dimensions of the rows that [Report.Growth] shows.
const (
	Clients  = "clients"
	Values   = "size of a value"
	Groups   = "groups"
	Keys     = "keys"
	Commands = "commands in the log" // that a node replays at its start
)

// Names of the systems that [Report.Growth] shows.
const (
	Connect = "connect"
	Bound   = "bound" // what the machine allows
)

// Growth returns the section that shows whether throughput holds while one dimension grows, with a table
// for each dimension.
func (r *Report) Growth() string {
	b := new(strings.Builder)
	b.WriteString(r.medians() + r.leftOut())
	for _, dimension := range []string{Clients, Values, Keys} {
		r.tableOfGrowth(b, dimension)
	}
	r.tableOfRecoveries(b)
	return b.String()
}

// Recovery returns the section that shows only the restart times.
func (r *Report) Recovery() string {
	b := new(strings.Builder)
	fmt.Fprintf(b, "The median of %s.\n%s", Count(r.Repetitions, "restart"), r.leftOut())
	r.tableOfRecoveries(b)
	return b.String()
}

// rowsOf returns the rows of a dimension.
func (r *Report) rowsOf(dimension string) (rows []trial.Row) {
	for _, row := range r.Rows {
		if row.Dimension == dimension {
			rows = append(rows, row)
		}
	}
	return rows
}

// tableOfGrowth compares each row with the best row before it: in bytes per second for the size of values,
// otherwise in writes per second.
func (r *Report) tableOfGrowth(b *strings.Builder, dimension string) {
	rows := r.rowsOf(dimension)
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "\n| %s | writes per second | bytes per second | of the best so far | of the baseline |\n"+
		"|---|---|---|---|---|\n", dimension)
	var best float64
	for _, row := range rows {
		f, ok := r.figure(Connect, row.Name)
		if !ok {
			fmt.Fprintf(b, "| %s | – | – | – | – |\n", row.Name)
			continue
		}
		bytes := f.perSecond * float64(row.ValueBytes)
		amount := f.perSecond
		if dimension == Values {
			amount = bytes
		}
		best = max(best, amount)
		ofBound := "–"
		if bound, ok := r.figure(Bound, row.Name); ok {
			ofBound = percent(f.perSecond, bound.perSecond)
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", row.Name, f.cell(), Bytes(int64(bytes)), percent(amount, best),
			ofBound)
	}
}

func percent(part, whole float64) string { return fmt.Sprintf("%.0f %%", 100*part/whole) }

func (r *Report) tableOfRecoveries(b *strings.Builder) {
	rows := r.rowsOf(Commands)
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "\n| %s | its size | read | apply | open | complete | complete / read |\n"+
		"|---|---|---|---|---|---|---|\n", Commands)
	for _, row := range rows {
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
}
