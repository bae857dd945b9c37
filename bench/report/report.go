// Package report renders benchmark results as Markdown tables, SVG charts and JSON.
package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/trial"
)

// Names of the systems that tables refer to.
const (
	Connect    = "connect"
	Dragonboat = "dragonboat"
	Etcd       = "etcd"
)

// System identifies a system under test.
type System struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	Kind  string `json:"kind"` // Systems of the same kind share a table.
}

// Report holds all results of one study.
type Report struct {
	Study       string       `json:"study,omitempty"`
	Machine     machine.Info `json:"facts"`
	Seconds     float64      `json:"seconds"`     // duration of one run of a row
	Repetitions int          `json:"repetitions"` // of the whole study; the README's rows may have more
	Systems     []System     `json:"systems"`
	Rows        []trial.Row  `json:"rows"`
	Runs        []Run        `json:"runs"`
	Excluded    []string     `json:"left_out,omitempty"` // error messages of failed runs
}

// Read loads a report from a JSON file. If the file does not name its study, the file's name does.
func Read(path string) (*Report, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(Report)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	r.Study = cmp.Or(r.Study, strings.TrimSuffix(filepath.Base(path), ".json"))
	r.numberRuns()
	return r, nil
}

// numberRuns sets the repetition of the runs in older reports, which have only their order.
func (r *Report) numberRuns() {
	counts := make(map[[2]string]int)
	for i := range r.Runs {
		run := &r.Runs[i]
		cell := [2]string{run.System, run.Row}
		counts[cell]++
		run.Repetition = cmp.Or(run.Repetition, min(counts[cell], r.Repetitions))
	}
}

// RunCounts returns the smallest and the largest number of repetitions in which a system has measured a row. Both are 0 if the
// report has no results.
func (r *Report) RunCounts() (fewest, most int) {
	var counts []int
	for _, system := range r.Systems {
		for _, row := range r.Rows {
			repetitions := r.values(system.Name, row.Name, func(run Run) float64 { return float64(run.Repetition) })
			if len(repetitions) > 0 {
				counts = append(counts, len(slices.Compact(repetitions))) // A repetition may have several rounds.
			}
		}
	}
	if len(counts) == 0 {
		return 0, 0
	}
	return slices.Min(counts), slices.Max(counts)
}

// Write writes the report as JSON.
func (r *Report) Write(path string) error {
	data, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(data, '\n'), 0o644)
}

// Run is the result of one system running one row once.
type Run struct {
	System     string `json:"system"`
	Repetition int    `json:"repetition"` // starts at 1
	trial.Outcome
}

// Details returns the study-specific suffix of a run's progress line.
func (r *Run) Details() string {
	if f := r.Watches; f != nil {
		return fmt.Sprintf(", %.0f/s without watchers; p50 %s ms, p99 %s ms, %d missing", f.BaselineRate, digits(f.Delays.P50),
			digits(f.Delays.P99), f.Missing)
	}
	if len(r.Metrics) > 0 {
		return fmt.Sprintf("; %v", r.Metrics)
	}
	if len(r.Pauses) > 0 {
		return fmt.Sprintf("; pauses of %.0f ms", r.Pauses)
	}
	if r.CPUMicroseconds > 0 {
		return fmt.Sprintf(" %8.2f µs CPU/op, %.2f cores", r.CPUMicroseconds, r.Cores)
	}
	return ""
}

// summary holds the medians over all runs of one system and row.
type summary struct {
	perSecond, p50, p99 float64
}

// summary returns false if the system has no results for the row.
func (r *Report) summary(system, row string) (summary, bool) {
	var rates, p50, p99 []float64
	for _, run := range r.Runs {
		if run.System != system || run.Row != row {
			continue
		}
		latencies := run.All
		if latencies.Count == 0 { // Older reports lack the All field.
			latencies = run.Writes
			if run.Reads.Count > run.Writes.Count {
				latencies = run.Reads
			}
		}
		rates = append(rates, run.PerSecond)
		p50, p99 = append(p50, latencies.P50), append(p99, latencies.P99)
	}
	if len(rates) == 0 {
		return summary{}, false
	}
	return summary{median(rates), median(p50), median(p99)}, true
}

// values extracts a metric from each run of the given system and row.
func (r *Report) values(system, row string, value func(Run) float64) (values []float64) {
	for _, run := range r.Runs {
		if run.System == system && run.Row == row {
			values = append(values, value(run))
		}
	}
	return values
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 0 {
		return (sorted[middle-1] + sorted[middle]) / 2
	}
	return sorted[middle]
}

// kinds returns the distinct kinds of systems, in order of first appearance.
func (r *Report) kinds() (kinds []string) {
	for _, s := range r.Systems {
		if !slices.Contains(kinds, s.Kind) {
			kinds = append(kinds, s.Kind)
		}
	}
	return kinds
}

func (r *Report) systemsOf(kind string) (systems []System) {
	for _, s := range r.Systems {
		if s.Kind == kind {
			systems = append(systems, s)
		}
	}
	return systems
}
