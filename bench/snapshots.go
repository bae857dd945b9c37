package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/load"
)

// snapshots measures the latency of steady writes to one node while it takes snapshots of a state in memory. It uses the default
// snapshot.bytes, and the size of the state, which docs/configuration.md advises. If baseline is set, it also measures that commit.
func snapshots(gigabytes float64, baseline string) *study {
	const valueBytes, writesPerSecond = 4000, 5000
	s := &study{name: "snapshots", isUnpublished: true,
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"snapshots": r.Snapshots()} }}
	plan := load.Plan{Clients: 64, Depth: 1, Rate: writesPerSecond, Keys: int(gigabytes * 1e9 / valueBytes), ValueBytes: valueBytes}

	add := func(setting string, snapshotBytes int64) {
		node := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: "one node"}, binary: "storage",
			flags: []string{fmt.Sprint("-snapshot-bytes=", snapshotBytes)}}
		row := trial.Row{Name: fmt.Sprintf("%.4g GB, %s `snapshot.bytes`", gigabytes, setting), Plan: plan}
		s.jobs = append(s.jobs, job{system: node, rows: []trial.Row{row}})
		if baseline != "" {
			row.Name += fmt.Sprintf(", `%s`", baseline)
			s.jobs = append(s.jobs, job{system: node.atCommit(baseline), rows: []trial.Row{row}})
		}
	}
	add("default", int64(config.Default().Snapshot.Bytes))
	add("advised", int64(gigabytes*1e9))
	return s
}
