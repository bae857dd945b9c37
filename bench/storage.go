package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// storage measures one node with an on-disk state of the given size, and with a tenth of it.
func storage(gigabytes float64) *study {
	s := &study{name: "storage", durationFactor: 2,
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"storage": r.Storage()} }}
	node := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: "one node"}, binary: "storage"}
	for _, size := range []float64{gigabytes / 10, gigabytes} {
		s.jobs = append(s.jobs, job{system: node, rows: []trial.Row{stateRow(size)}})
	}
	return s
}
