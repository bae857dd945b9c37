package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/system/children"
)

// runPaired runs the study's Connect workloads on two commits, and prints a comparison table.
func (o *options) runPaired(ctx context.Context) (err error) {
	jobs := slices.DeleteFunc(o.studies[0].jobs, func(j job) bool { return !j.isPairable() })
	switch {
	case len(o.paired) != 2 || slices.Contains(o.paired, ""):
		return errors.New("-paired: want two commits, such as main,HEAD")
	case o.repetitions < 2:
		return errors.New("-paired: a confidence interval needs -repetitions 2 or more")
	case o.out != "" || o.from != "" || o.profiles != "":
		return errors.New("-paired only prints a table: omit -update, -out, -from and -profile")
	case len(jobs) == 0:
		return errors.New("-paired: none of the chosen rows measures the throughput of Connect")
	}
	directory, err := os.MkdirTemp(o.directory, "bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	sides := [2]string{filepath.Join(directory, "A"), filepath.Join(directory, "B")}
	for i, commit := range o.paired {
		if err := buildCommit(ctx, commit, jobs, sides[i]); err != nil {
			return fmt.Errorf("build %s: %w", commit, err)
		}
	}

	table := fmt.Sprintf("A is `%s` and B is `%s`. Each row has %d pairs of new clusters.\n\n%s", o.paired[0], o.paired[1],
		o.repetitions, report.PairedHeader)
	defer func() { fmt.Print(table) }() // The finished rows remain valid after an error.
	for _, j := range jobs {
		title := func(row int) string { return (&job{system: j.system, rows: j.rows[row : row+1]}).title() }
		byRow := make([][]report.Pair, len(j.rows))
		for i := range o.repetitions {
			pairs, err := o.measurePairs(ctx, &j, sides, i%2)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", j.title(), err)
			}
			for row, pair := range pairs {
				byRow[row] = append(byRow[row], pair)
				fmt.Fprintf(os.Stderr, "%s: A %v; B %v\n", title(row), pair[0], pair[1])
			}
		}
		for row, pairs := range byRow {
			table += report.PairedRow(title(row), pairs)
		}
	}
	return nil
}

// isPairable reports whether the job puts a closed-loop load on Connect.
func (j *job) isPairable() bool {
	isConnect := j.binary == "connect" || j.binary == "connectkv"
	return isConnect && j.rows[0].Overload == 0
}

// measurePairs starts a new cluster from each commit's build directory, and returns one sample for each of the job's rows.
func (o *options) measurePairs(ctx context.Context, j *job, sides [2]string, first int) (pairs []report.Pair, err error) {
	starter := children.New()
	defer starter.Close()
	var clusters [2]*slicedCluster
	for _, i := range []int{first, 1 - first} {
		if clusters[i], err = startSliced(ctx, starter, j, sides[i]); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, clusters[i].close()) }()
	}
	for range j.rows {
		pair, err := o.measurePair(clusters, first)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, pair)
		if err := errors.Join(clusters[0].endRow(), clusters[1].endRow()); err != nil {
			return nil, err
		}
	}
	return pairs, nil
}

// measurePair runs short slices of the current row in the order ABBA, or BAAB if first is 1. This order cancels a linear drift in the
// machine's speed.
func (o *options) measurePair(clusters [2]*slicedCluster, first int) (pair report.Pair, err error) {
	second := 1 - first
	// Neither cluster is suspended until both are warm, because a long suspension could cause an election.
	for _, c := range clusters {
		if _, err := c.outcome(); err != nil {
			return pair, err
		}
	}
	defer func() { err = errors.Join(err, clusters[0].resume(), clusters[1].resume()) }()
	for range max(1, o.duration/(2*trial.Slice)) {
		for _, i := range []int{first, second, second, first} {
			if err := errors.Join(clusters[1-i].suspend(), clusters[i].resume()); err != nil {
				return pair, err
			}
			outcome, err := clusters[i].slice()
			if err != nil {
				return pair, err
			}
			pair[i].Add(outcome)
		}
	}
	for _, totals := range pair {
		if totals.Operations == 0 || totals.CPUSeconds == 0 {
			return pair, errors.New("a cluster completed no operation, or its CPU time is unavailable (it requires Linux)")
		}
	}
	return pair, nil
}
