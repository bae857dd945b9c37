package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// storage measures one node with an on-disk state of the given size, and with a tenth of it.
func storage(gigabytes float64) *study {
	const valueBytes = 1000
	s := &study{name: "storage", repetitionFactor: 1.0 / 3, durationFactor: 2,
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"storage": r.Storage()} }}
	node := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: "one node"}, binary: "storage"}
	for _, size := range []float64{gigabytes / 10, gigabytes} {
		plan := load.Plan{Clients: 64, Depth: 1, Keys: int(size * 1e9 / valueBytes), ValueBytes: valueBytes}
		s.jobs = append(s.jobs, job{system: node, rows: []trial.Row{{Name: fmt.Sprintf("%.4g GB", size), Plan: plan}}})
	}
	return s
}
