package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Throughput renders the versions of the other systems, and a table for each kind of system. charts is the chart directory,
// relative to the page. If it is empty, the chart links are omitted.
func (r *Report) Throughput(charts string) string {
	b := new(strings.Builder)
	f := &r.Machine
	fmt.Fprintf(b, "hashicorp/raft %s with raft-wal %s, dragonboat %s, etcd %s, Redis %s.\n\n", f.Versions["github.com/hashicorp/raft"],
		f.Versions["github.com/hashicorp/raft-wal"], f.Versions["github.com/lni/dragonboat/v4"],
		f.Versions["go.etcd.io/etcd/server/v3"], f.Versions["redis"])
	b.WriteString(r.caption() + r.excludedRuns())
	for _, kind := range r.kinds() {
		systems := r.systemsOf(kind)
		r.table(b, capitalize(kind), titles(systems), func(column int, row string) string { return r.cell(systems[column].Name, row) })
		if charts != "" {
			fmt.Fprintf(b, "\n![%s, requests per second](%s/%s)\n", capitalize(kind), charts, chartName(kind))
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
		first, _ := r.summary(pairs[column][0], row)
		second, _ := r.summary(pairs[column][1], row)
		return first.ratioTo(second)
	})
	return b.String()
}

// CPUTimes returns a table of the CPU time per request of the systems of a kind, or "" if there are none.
func (r *Report) CPUTimes(kind string) string {
	systems := r.systemsOf(kind)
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

// Environment returns a paragraph that describes the machine.
func (r *Report) Environment() string {
	f := &r.Machine
	return fmt.Sprintf("%s, %d cores, %s, %s.\n", f.Processor, f.Cores, f.System, f.Go)
}

// Conditions returns a paragraph with what differs between studies on one machine, such as the commit.
func (r *Report) Conditions() string {
	f := &r.Machine
	return fmt.Sprintf("Commit `%s`, %s; fsync %.2f ms (p99 %.2f ms), load %s.\n",
		f.Commit, f.Time.Format("2 January 2006"), f.Sync.P50, f.Sync.P99, f.Load)
}

// medianOf describes the repetitions behind a figure. The noun names one of them.
func (r *Report) medianOf(noun string) string {
	if _, most := r.RunCounts(); most > r.Repetitions {
		return fmt.Sprintf("The median of %d to %s", r.Repetitions, Count(most, noun))
	}
	if r.Repetitions == 1 {
		return "One " + noun
	}
	return "The median of " + Count(r.Repetitions, noun)
}

// medianAndRangeOfRuns describes the cells that medianAndRange formats.
func (r *Report) medianAndRangeOfRuns() string {
	if r.Repetitions == 1 {
		return r.medianOf("run")
	}
	return r.medianOf("run") + ", and the range in parentheses"
}

// caption describes the number, duration and variation of the runs.
func (r *Report) caption() string {
	line := fmt.Sprintf("%s of %v s.", r.medianOf("run"), r.Seconds)
	if len(r.Runs) > 0 && r.Repetitions > 1 {
		line += fmt.Sprintf(" Single runs differ from it by up to %.0f %%.", 100*r.spread())
	}
	return line + "\n"
}

// excludedRuns returns a paragraph for each failed run.
func (r *Report) excludedRuns() string {
	b := new(strings.Builder)
	for _, failed := range r.Excluded {
		fmt.Fprintf(b, "\nLeft out: %s.\n", failed)
	}
	return b.String()
}

func (r *Report) cell(system, row string) string {
	f, ok := r.summary(system, row)
	if !ok {
		return "–"
	}
	return f.cell()
}

// cell formats the summary as "rate (p50 / p99)".
func (f summary) cell() string {
	return fmt.Sprintf("%s (%s / %s)", thousands(f.perSecond), digits(f.p50), digits(f.p99))
}

// spread returns the largest relative deviation of a run from the median of its system and row.
func (r *Report) spread() (largest float64) {
	for _, run := range r.Runs {
		if f, ok := r.summary(run.System, run.Row); ok && f.perSecond > 0 {
			largest = max(largest, math.Abs(run.PerSecond/f.perSecond-1))
		}
	}
	return largest
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// chartName returns the chart's file name for a kind of system.
func chartName(kind string) string {
	words := strings.FieldsFunc(kind, func(c rune) bool { return c == ' ' || c == ',' })
	return strings.Join(slices.Compact(words), "-") + ".svg"
}
