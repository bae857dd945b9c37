// Package report shows what was measured: as tables, as pictures and as JSON.
package report

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/trial"
)

// Names of the systems that tables refer to.
const (
	Connect    = "connect"
	Dragonboat = "dragonboat"
	Etcd       = "etcd"
)

// System is a column of a table.
type System struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	Kind  string `json:"kind"` // systems of one kind are compared
}

// Report holds all results of one study.
type Report struct {
	Facts       machine.Facts `json:"facts"`
	Seconds     float64       `json:"seconds"` // duration of one run of a row
	Repetitions int           `json:"repetitions"`
	Systems     []System      `json:"systems"`
	Rows        []trial.Row   `json:"rows"`
	Runs        []Run         `json:"runs"`
	LeftOut     []string      `json:"left_out,omitempty"` // runs that failed, and why
}

// Read reads a report that Write has written.
func Read(path string) (*Report, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(Report)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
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
	System string `json:"system"`
	trial.Outcome
}

// Details returns what the line of progress for a run says after its rate.
func (r *Run) Details() string {
	if f := r.Following; f != nil {
		return fmt.Sprintf(", %.0f/s without subscribers; p50 %s ms, p99 %s ms, %d missing", f.Without, digits(f.Delays.P50),
			digits(f.Delays.P99), f.Missing)
	}
	if len(r.Pauses) > 0 {
		return fmt.Sprintf("; pauses of %.0f ms", r.Pauses)
	}
	if r.CPUMicroseconds > 0 {
		return fmt.Sprintf(" %8.2f µs CPU/op, %.2f cores", r.CPUMicroseconds, r.Cores)
	}
	return ""
}

// figure is the median of a system's runs of a row.
type figure struct {
	perSecond, p50, p99 float64
}

// figure returns false if the system has not done the row.
func (r *Report) figure(system, row string) (figure, bool) {
	var rates, p50, p99 []float64
	for _, run := range r.Runs {
		if run.System != system || run.Row != row {
			continue
		}
		latencies := run.All
		if latencies.Count == 0 { // older reports have no field All
			latencies = run.Writes
			if run.Reads.Count > run.Writes.Count {
				latencies = run.Reads
			}
		}
		rates = append(rates, run.PerSecond)
		p50, p99 = append(p50, latencies.P50), append(p99, latencies.P99)
	}
	if len(rates) == 0 {
		return figure{}, false
	}
	return figure{median(rates), median(p50), median(p99)}, true
}

// values returns one value of each of a system's runs of a row.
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

// kinds returns the kinds of systems, in their order.
func (r *Report) kinds() (kinds []string) {
	for _, s := range r.Systems {
		if !slices.Contains(kinds, s.Kind) {
			kinds = append(kinds, s.Kind)
		}
	}
	return kinds
}

// of returns the systems of a kind.
func (r *Report) of(kind string) (systems []System) {
	for _, s := range r.Systems {
		if s.Kind == kind {
			systems = append(systems, s)
		}
	}
	return systems
}
