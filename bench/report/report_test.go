package report_test

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// sampleReport returns a report of two systems, one of which has no result for the second row.
func sampleReport() *report.Report {
	r := &report.Report{Repetitions: 3, Seconds: 1, Rows: []trial.Row{{Name: "write"}, {Name: "read & write"}},
		Machine: machine.Info{Processor: "Abacus", Cores: 2, Commit: "c0ffee"},
		Systems: []report.System{{Name: "connect", Title: "Connect", Kind: "servers"}, {Name: "x", Title: "X", Kind: "servers"}}}
	run := func(system, row string, perSecond, p50 float64) {
		r.Runs = append(r.Runs, report.Run{System: system, Outcome: trial.Outcome{Row: row, Result: &load.Result{
			PerSecond: perSecond, Writes: load.Latencies{Count: 1, P50: p50, P99: 12.34}}}})
	}
	r.Excluded = []string{"X, run 2: no leader"}
	run("connect", "write", 24_000, 0.5)
	run("connect", "write", 98_765, 0.4567)
	run("connect", "write", 30_000, 0.1)
	run("x", "write", 10_004, 1.26)
	run("connect", "read & write", 999, 100)
	return r
}

func TestThroughputTables(t *testing.T) {
	file := filepath.Join(t.TempDir(), "figures.json")
	if err := sampleReport().Write(file); err != nil {
		t.Fatal(err)
	}
	r, err := report.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	text := r.Environment() + r.Conditions() + r.Throughput("pictures") + r.Ratios([][2]string{{"connect", "x"}})
	for _, want := range []string{
		"Abacus, 2 cores",
		"Commit `c0ffee`",
		"|  | Connect / X |\n|---|---|\n| write | 3.00 |\n| read & write | – |\n",
		"by up to 229 %",
		"|  | Connect | X |\n|---|---|---|\n",
		"| write | 30,000 (0.46 / 12) | 10,000 (1.3 / 12) |\n",
		"| read & write | 999 (100 / 12) | – |\n",
		"(pictures/servers.svg)",
		"\nLeft out: X, run 2: no leader.\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

// The latencies of a mixed workload cover both reads and writes.
func TestMixedRow(t *testing.T) {
	r := &report.Report{Rows: []trial.Row{{Name: "mixed"}}, Systems: []report.System{{Name: "x", Title: "X", Kind: "servers"}},
		Runs: []report.Run{{System: "x", Outcome: trial.Outcome{Row: "mixed", Result: &load.Result{PerSecond: 100,
			Reads: load.Latencies{Count: 90, P50: 1, P99: 2}, Writes: load.Latencies{Count: 10, P50: 5, P99: 20},
			All: load.Latencies{Count: 100, P50: 1.1, P99: 15}}}}}}
	if text := r.Throughput(""); !strings.Contains(text, "| mixed | 100 (1.1 / 15) |") {
		t.Errorf("Throughput() lacks the combined latencies:\n%s", text)
	}
}

func TestFailover(t *testing.T) {
	r := sampleReport()
	row := report.FailoverRow(trial.Killed, report.GoWrites)
	r.Rows = []trial.Row{{Name: row, Failure: trial.Killed}}
	r.Systems[1] = report.System{Name: report.Etcd, Title: "etcd"}
	r.Runs = []report.Run{
		{System: report.Connect, Outcome: trial.Outcome{Row: row, Pauses: []float64{200, 30, 30, 30, 60}}},
		{System: report.Connect, Outcome: trial.Outcome{Row: row, Pauses: []float64{20, 20, 20, 40, 40}}},
		{System: report.Etcd, Outcome: trial.Outcome{Row: row, Pauses: []float64{1000, 2000, 1500}}},
	}
	text := r.Failover() + r.FailoverHeadline()
	for _, want := range []string{
		"| Connect | 10 | 30 | 60 | 200 | 0.020 / 0.030 |\n",
		"| etcd | 3 | 1,500 | 2,000 | 2,000 | – |\n",
		"process dies, writes resume after a median of **30 ms** (etcd: 1,500 ms). Both use",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestHeadlines(t *testing.T) {
	for want, rates := range map[string][][2]float64{ // A rate of 0 stands for an excluded run.
		"× 3.0 (2.0–5.0)":         {{200, 100}, {600, 200}, {1500, 300}},
		"about equal (0.90–1.50)": {{90, 100}, {120, 100}, {150, 100}},
		"about equal (1.00–1.50)": {{100, 100}, {120, 100}, {150, 100}},
		"× 1.20 (1.02–1.50)":      {{102, 100}, {120, 100}, {150, 100}},
		"× 0.50 (0.40–0.90)":      {{40, 100}, {50, 100}, {90, 100}},
		"× 2.0 (2.0–2.0)":         {{400, 0}, {200, 100}, {400, 200}, {600, 300}},
		"× 1.5 (1.2–2.0)":         {{200, 100}, {300, 250}, {400, 200}}, // the median of the runs' ratios is 2
	} {
		r := sampleReport()
		r.Runs = nil
		for i, pair := range rates {
			for side, rate := range pair {
				if rate > 0 {
					outcome := trial.Outcome{Row: "write", Result: &load.Result{PerSecond: rate}}
					r.Runs = append(r.Runs, report.Run{System: r.Systems[side].Name, Repetition: i + 1, Outcome: outcome})
				}
			}
		}

		text := r.Headlines([]report.Comparison{
			{Workload: "to write", Row: "write", Connect: "connect", Other: "x", Difference: "X does more."},
			{Workload: "to read", Row: "read & write", Connect: "connect", Other: "x"},
		})
		for _, part := range []string{"| " + want + " | X does more. |\n", ") | X: ", "3 alternating runs of 1 s"} {
			if !strings.Contains(text, part) {
				t.Errorf("no %q in\n%s", part, text)
			}
		}
		if strings.Contains(text, "to read") {
			t.Errorf("a row without results is in\n%s", text)
		}
	}
}

func TestTailsHaveMedianAndRange(t *testing.T) {
	r := sampleReport()
	r.Runs = nil
	for _, p99 := range []float64{135, 14, 40} {
		outcome := trial.Outcome{Row: "write", Result: &load.Result{Writes: load.Latencies{P99: p99}},
			Watches: &trial.Watches{Delays: load.Latencies{P99: p99, Longest: 2 * p99}}}
		outcome.Record("p99", p99)
		r.Runs = append(r.Runs, report.Run{System: report.Connect, Outcome: outcome})
	}

	for text, want := range map[string]string{
		r.Snapshots():   "| p99 | 40 (14–135) |",
		r.Storage():     "| p99 | 40 (14–135) |",
		r.Disk("write"): "| write: p99, in ms | 40 (14–135) |",
		r.Watches():     "| 40 (14–135) | 80 (28–270) |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestRecovery(t *testing.T) {
	name := report.Count(1e7, "command")
	times := &trial.Recovery{LogBytes: 3 << 29, Read: 2, Apply: 1, Open: 2.5, Complete: 3}
	r := &report.Report{
		Rows: []trial.Row{{Name: name}, {Name: "a failed node"}},
		Runs: []report.Run{{Outcome: trial.Outcome{Row: name, Recovery: times}}},
	}
	want := "| 10,000,000 commands | 1.5 GiB | 2.0 s | 1.0 s | 2.5 s | 3.0 s | 1.5 |\n| a failed node | – | – | – | – | – | – |\n"
	if text := r.Recovery(); !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// A ratio is the quotient of the medians in its row.
func TestOverload(t *testing.T) {
	r := &report.Report{Repetitions: 2, Seconds: 2, Rows: []trial.Row{{Name: "8,192 commands"}, {Name: "a failed one"}}}
	add := func(peak, accepted, rejected float64, missed uint64) {
		r.Runs = append(r.Runs, report.Run{System: report.Connect, Outcome: trial.Outcome{Row: "8,192 commands",
			Result: &load.Result{PerSecond: peak, Writes: load.Latencies{Count: 1, P50: 1, P99: 2}},
			Overload: &load.Result{Seconds: 2, PerSecond: accepted, RejectedPerSecond: rejected, Missed: missed,
				Writes: load.Latencies{Count: 1, P50: 3, P99: 7}, Rejections: load.Latencies{Count: 1, P99: 0.0123}}}})
	}
	add(1000, 900, 2100, 0)
	add(500, 350, 650, 500)
	text := r.Overload()
	for _, want := range []string{
		"| 8,192 commands | 750 (1.0 / 2.0) | 2,000 | 625 (3.0 / 7.0) | 1,380 | 83 % | 3.5 | 12 µs |\n" +
			"| a failed one | – | – | – | – | – | – | – |\n",
		"could not offer 20.0 % in the worst run",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestWriteCharts(t *testing.T) {
	dir := t.TempDir()
	if err := sampleReport().WriteCharts(dir); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(dir, "servers.svg"))
	if err != nil {
		t.Fatal(err)
	}

	if n := strings.Count(string(data), "<rect"); n != 3 {
		t.Errorf("the chart has %d bars, want 3", n)
	}
	for decoder := xml.NewDecoder(strings.NewReader(string(data))); ; {
		if _, err := decoder.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestUpdate(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	s := report.Sections{"a": "new A\n", "b": "new B\n", "not measured": ""}
	for text, want := range map[string]string{
		"x\n<!-- measured: a -->\nold\n<!-- end -->\ny\n<!-- measured: b -->\n<!-- end -->\n": "x\n" +
			"<!-- measured: a -->\nnew A\n<!-- end -->\ny\n<!-- measured: b -->\nnew B\n<!-- end -->\n",
		"<!-- measured: not measured -->\nold\n<!-- end -->\n<!-- measured: a -->\n<!-- end -->\n": "" +
			"<!-- measured: not measured -->\nold\n<!-- end -->\n<!-- measured: a -->\nnew A\n<!-- end -->\n",
		"<!-- measured: not measured -->\n<!-- end -->\n": "",
		"no section\n":                                               "",
		"<!-- measured: c -->\n<!-- end -->\n":                       "",
		"<!-- measured: a -->\nno end\n":                             "",
		"<!-- measured: a -->\n<!-- measured: b -->\n<!-- end -->\n": "",
	} {
		if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := errors.Join(s.Check(page), s.Update(page), s.Update(page)) // Update is idempotent
		got, readErr := os.ReadFile(page)
		if readErr != nil {
			t.Fatal(readErr)
		}
		if want == "" && (err == nil || string(got) != text) || want != "" && (err != nil || string(got) != want) {
			t.Errorf("page %q after Update = %q, error %v", text, got, err)
		}
	}
}

func TestDiskTableHasMedianAndRange(t *testing.T) {
	r := &report.Report{Repetitions: 5, Seconds: 5, Systems: []report.System{{Name: "a", Title: "A"}, {Name: "b", Title: "B"}}}
	for _, p99 := range []float64{18, 40, 12, 20, 277} {
		varying, constant := trial.Outcome{Row: "1 GB"}, trial.Outcome{Row: "1 GB"}
		varying.Record("p99", p99)
		constant.Record("p99", 25)
		r.Runs = append(r.Runs, report.Run{System: "a", Outcome: varying}, report.Run{System: "b", Outcome: constant})
	}

	want := "| 1 GB: p99 | 20 (12–277) | 25 |\n"
	if got := r.Disk("writes"); !strings.HasSuffix(got, want) {
		t.Errorf("Disk() =\n%s\nwant the last line %q", got, want)
	}
}
