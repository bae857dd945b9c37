package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Figures returns the full section: the machine, and a table and a picture for each kind of system.
// pictures is the directory of the pictures, relative to the page; "" = no pictures.
func (r *Report) Figures(pictures string) string {
	b := new(strings.Builder)
	f := &r.Facts
	b.WriteString(r.circumstances())
	fmt.Fprintf(b, "hashicorp/raft %s with raft-wal %s, etcd %s, Redis %s.\n\n", f.Versions["github.com/hashicorp/raft"],
		f.Versions["github.com/hashicorp/raft-wal"], f.Versions["go.etcd.io/etcd/server/v3"], f.Versions["redis"])
	fmt.Fprintf(b, "Requests a second, and in brackets the latencies that 50 %% and 99 %% of them did not exceed, in "+
		"milliseconds: the median of %d runs of %v s. Single runs differ from it by up to %.0f %%.\n", r.Repetitions, r.Seconds,
		100*r.spread())
	b.WriteString(r.leftOut())
	for _, kind := range r.kinds() {
		systems := r.of(kind)
		fmt.Fprintf(b, "\n**%s**\n\n|  |", capital(kind))
		for _, s := range systems {
			fmt.Fprintf(b, " %s |", s.Title)
		}
		b.WriteString("\n|---|" + strings.Repeat("---|", len(systems)) + "\n")
		for _, row := range r.Rows {
			fmt.Fprintf(b, "| %s |", row.Name)
			for _, s := range systems {
				fmt.Fprintf(b, " %s |", r.cell(s.Name, row.Name))
			}
			b.WriteString("\n")
		}
		if pictures != "" {
			fmt.Fprintf(b, "\n![%s, requests a second](%s/%s)\n", capital(kind), pictures, pictureName(kind))
		}
	}
	return b.String()
}

// circumstances is a paragraph about the machine.
func (r *Report) circumstances() string {
	f := &r.Facts
	return fmt.Sprintf("%s<!-- commit %s -->. %s, %d cores, %s, %s. The disk takes %.2f ms to sync 4 KiB (p99 %.2f ms). "+
		"Load average before: %s.\n\n", f.Time.Format("2 January 2006, 15:04 UTC"), f.Commit, f.Processor, f.Cores, f.System,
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
