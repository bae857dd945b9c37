package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Figures returns the versions of the other systems, and a table and a picture for each kind of system.
// pictures is the directory of the pictures, relative to the page; "" = no pictures.
func (r *Report) Figures(pictures string) string {
	b := new(strings.Builder)
	f := &r.Facts
	fmt.Fprintf(b, "hashicorp/raft %s with raft-wal %s, dragonboat %s, etcd %s, Redis %s.\n\n", f.Versions["github.com/hashicorp/raft"],
		f.Versions["github.com/hashicorp/raft-wal"], f.Versions["github.com/lni/dragonboat/v4"],
		f.Versions["go.etcd.io/etcd/server/v3"], f.Versions["redis"])
	b.WriteString(r.medians() + r.leftOut())
	for _, kind := range r.kinds() {
		systems := r.of(kind)
		r.table(b, capital(kind), titles(systems), func(column int, row string) string { return r.cell(systems[column].Name, row) })
		if pictures != "" {
			fmt.Fprintf(b, "\n![%s, requests per second](%s/%s)\n", capital(kind), pictures, pictureName(kind))
		}
	}
	return b.String()
}

// Ratios returns a table of the throughput of each pair's first system divided by that of the second.
func (r *Report) Ratios(pairs [][2]string) string {
	var columns []string
	for _, pair := range pairs {
		columns = append(columns, r.title(pair[0])+" / "+r.title(pair[1]))
	}
	b := new(strings.Builder)
	r.table(b, "Throughput ratios", columns, func(column int, row string) string {
		first, _ := r.figure(pairs[column][0], row)
		second, _ := r.figure(pairs[column][1], row)
		return first.against(second)
	})
	return b.String()
}

// CPUTimes returns a table of the CPU time per request of the systems of a kind, or "" if there are none.
func (r *Report) CPUTimes(kind string) string {
	systems := r.of(kind)
	if len(systems) == 0 {
		return ""
	}
	b := new(strings.Builder)
	r.table(b, "CPU time per request in µs, summed over the servers", titles(systems), func(column int, row string) string {
		times := r.values(systems[column].Name, row, func(run Run) float64 { return run.CPUMicroseconds })
		if len(times) == 0 || slices.Contains(times, 0) {
			return "–"
		}
		return digits(median(times))
	})
	return b.String()
}

// table writes a table with a line for each row of the report.
func (r *Report) table(b *strings.Builder, caption string, columns []string, cell func(column int, row string) string) {
	fmt.Fprintf(b, "\n**%s**\n\n|  | %s |\n|---|%s\n", caption, strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
	for _, row := range r.Rows {
		fmt.Fprintf(b, "| %s |", row.Name)
		for column := range columns {
			fmt.Fprintf(b, " %s |", cell(column, row.Name))
		}
		b.WriteString("\n")
	}
}

func titles(systems []System) (titles []string) {
	for _, s := range systems {
		titles = append(titles, s.Title)
	}
	return titles
}

// Environment returns a paragraph with the date, commit and machine of the run.
func (r *Report) Environment() string {
	f := &r.Facts
	return fmt.Sprintf("%s, commit `%s`. %s, %d cores, %s, %s. The disk takes %.2f ms to fsync 4 KiB (p99 %.2f ms). "+
		"Load average before: %s.\n", f.Time.Format("2 January 2006, 15:04 UTC"), f.Commit, f.Processor, f.Cores, f.System,
		f.Go, f.Sync.P50, f.Sync.P99, f.Load)
}

// medians is a line that tells what the figures of a table are.
func (r *Report) medians() string {
	line := fmt.Sprintf("The median of %d runs of %v s.", r.Repetitions, r.Seconds)
	if len(r.Runs) > 0 {
		line += fmt.Sprintf(" Single runs differ from it by up to %.0f %%.", 100*r.spread())
	}
	return line + "\n"
}

// leftOut has a paragraph for each run that failed.
func (r *Report) leftOut() string {
	b := new(strings.Builder)
	for _, failed := range r.LeftOut {
		fmt.Fprintf(b, "\nLeft out: %s.\n", failed)
	}
	return b.String()
}

func (r *Report) cell(system, row string) string {
	f, ok := r.figure(system, row)
	if !ok {
		return "–"
	}
	return f.cell()
}

// cell has the throughput, and the latencies in brackets.
func (f figure) cell() string {
	return fmt.Sprintf("%s (%s / %s)", thousands(f.perSecond), digits(f.p50), digits(f.p99))
}

// spread returns the largest relative deviation of a run from the median of its system and row.
func (r *Report) spread() (most float64) {
	for _, run := range r.Runs {
		if f, ok := r.figure(run.System, run.Row); ok && f.perSecond > 0 {
			most = max(most, math.Abs(run.PerSecond/f.perSecond-1))
		}
	}
	return most
}

func capital(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// pictureName is the file of the picture of a kind.
func pictureName(kind string) string {
	words := strings.FieldsFunc(kind, func(c rune) bool { return c == ' ' || c == ',' })
	return strings.Join(slices.Compact(words), "-") + ".svg"
}
