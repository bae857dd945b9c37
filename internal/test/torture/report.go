package torture

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// rateMin is how many operations a second must have succeeded, on average, for a run to count.
const rateMin = 20

// judge looks at everything that the run has left.
func (r *run) judge() {
	for _, p := range r.cluster.slots {
		kill(p)
		r.scan(p)
	}
	checkHistories(r.keys.all(), r.compared, r.options.Dir, r.findings)
	r.built = r.instances.check(r.options.Dir, r.findings)
	r.levels = checkLevels(r.keys.all(), r.findings)
	if r.outlived = outlived(r.keys.all(), r.kills); r.outlived == 0 {
		r.findings.inconclusive("no write in a session was under way when a node was killed")
	}
	ok, _, _ := r.keys.counts()
	if rate := float64(ok) / max(r.faulted.Seconds(), 1); rate < rateMin {
		r.findings.inconclusive("%.1f operations a second succeeded, want at least %d", rate, rateMin)
	}
}

// outlived counts the writes in sessions that were under way at one of the times and were
// acknowledged.
func outlived(keys []*key, times []int64) (count int) {
	for _, k := range keys {
		for _, o := range k.history {
			over := func(at int64) bool { return o.Call < at && at < o.Return }
			if o.Via == viaSession && o.write() && o.Outcome == applied && slices.ContainsFunc(times, over) {
				count++
			}
		}
	}
	return count
}

// scan looks for panics, data races and reports of damage in a node's log. The faults of a run damage no
// disk.
func (r *run) scan(p *process) {
	lines, err := harness.ScanLog(p.Log, "WAL corruption detected", "affected by WAL corruption", "snapshot is corrupt",
		"WAL I/O failed")
	for _, line := range lines {
		r.findings.violation("node %d says: %s", p.id(), line)
	}
	if err != nil {
		r.findings.inconclusive("log of node %d: %v", p.id(), err)
	}
}

// keep writes the history and copies the data off the disks before they are unmounted, unless the run is
// valid.
func (r *run) keep() error {
	if r.findings.verdict() == Valid {
		return nil
	}
	f, err := os.Create(filepath.Join(r.options.Dir, "history.jsonl"))
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	for _, k := range append(r.keys.all(), r.instances.all...) {
		for _, o := range k.history {
			_, _ = w.Write(o.line()) // Flush returns its error
		}
	}
	errs := []error{w.Flush(), f.Close()}
	if len(r.cluster.disks.mounted) > 0 {
		errs = append(errs, r.cluster.disks.empty())
		for _, p := range r.cluster.slots {
			kept := filepath.Join(r.options.Dir, fmt.Sprintf("data%d", p.number+1))
			if _, err := os.Stat(p.Dir); err == nil {
				errs = append(errs, os.CopyFS(kept, os.DirFS(p.Dir)))
			}
		}
	}
	return errors.Join(errs...)
}

// summary prints what the run did, what it found, and how to repeat it.
func (r *run) summary() {
	o := r.options
	ok, definite, open := r.keys.counts()
	fmt.Fprintf(o.Out, "\n%d nodes, %d clients, %d keys; %d operations ok, %d not applied, %d unknown, "+
		"%.0f ok a second\n", o.Nodes, clientsPerNode*o.Nodes, len(r.keys.all()), ok, definite, open,
		float64(ok)/max(r.faulted.Seconds(), 1))
	fmt.Fprintf(o.Out, "%d writes in sessions outlived the kill of a node; reads by their level: %s\n",
		r.outlived, r.levels)
	fmt.Fprintf(o.Out, "scripts and commands that wait: %s\n", r.built)
	fmt.Fprintf(o.Out, "from the kill of a leader to the next write: %s\n", quantiles(r.failovers))
	fmt.Fprintf(o.Out, "from the end of a fault to full service: %s\n", quantiles(r.recoveries))
	violations, doubts := r.findings.lists()
	for _, v := range violations {
		fmt.Fprintf(o.Out, "VIOLATION: %s\n", v)
	}
	for _, d := range doubts {
		fmt.Fprintf(o.Out, "not conclusive: %s\n", d)
	}
	verdict := r.findings.verdict()
	if verdict != Valid {
		fmt.Fprintf(o.Out, "history, logs and data are in %s\n", o.Dir)
	}
	fmt.Fprintf(o.Out, "%v: scripts/torture.sh -seed %d -nodes %d -duration %v\n", verdict, o.Seed,
		o.Nodes, o.Duration)
}

func quantiles(durations []time.Duration) string {
	if len(durations) == 0 {
		return "not measured"
	}
	sorted := slices.Sorted(slices.Values(durations))
	at := func(q float64) time.Duration { return round(sorted[int(q*float64(len(sorted)-1)+0.5)]) }
	return fmt.Sprintf("p50 %v, p99 %v, of %d", at(0.5), at(0.99), len(sorted))
}
