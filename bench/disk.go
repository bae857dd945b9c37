package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// disk compares on-disk state with etcd: joining and deleting at the given size, and large writes. If baseline is set, it also
// measures the joins of that commit.
func disk(chosen []system, gigabytes float64, baseline string) *study {
	s := &study{name: "disk", render: func(r *report.Report, _ string) report.Sections { return report.Sections{"disk": r.Disk(write4KiB)} }}
	s.repetitionFactor = 1.5 // The p99 varies widely, so the default of three runs becomes five.
	// The p99 must cover many commits of the state, and exclude the first one after the fill. The published -duration of 2 s becomes 10 s.
	s.durationFactor = 5
	const warmUp = 3 * time.Second

	addResize := func(of system, binary string, flags ...string) {
		of.binary, of.flags = binary, flags
		s.jobs = append(s.jobs, job{system: of, rows: []trial.Row{stateRow(gigabytes)}, warmUp: warmUp})
	}
	for _, each := range chosen {
		switch each.Name {
		case "connect-typed":
		case "connect-disk":
			addResize(each, "storage", "-join", "-delete")
		case "etcd":
			addResize(each, "etcd", "-resize")
		default:
			continue
		}
		largeWrites := slices.DeleteFunc(rows(), func(r trial.Row) bool { return r.Name != write4KiB })
		s.jobs = append(s.jobs, job{system: each, rows: largeWrites, warmUp: warmUp})
	}
	if baseline != "" {
		earlier := report.System{Name: "baseline", Title: fmt.Sprintf("`%s`, on disk", baseline), Kind: serverKind}
		addResize(system{System: earlier, commit: baseline}, "storage", "-join")
	}
	return s
}

// stateRow returns a workload whose keys fill a state of the given size.
func stateRow(gigabytes float64) trial.Row {
	const valueBytes = 1000
	return trial.Row{Name: fmt.Sprintf("%.4g GB", gigabytes),
		Plan: load.Plan{Clients: 64, Depth: 1, Keys: int(gigabytes * 1e9 / valueBytes), ValueBytes: valueBytes}}
}
