package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// recovery measures how long one node takes to restart from a long log.
func recovery() *study {
	const commands = 1_000_000
	row := trial.Row{Name: report.Count(commands, "command"), Plan: defaultPlan()}
	row.Keys = commands // The log is filled with one command per key.
	node := system{System: report.System{Name: "recovery", Title: "Connect", Kind: "one node"}, binary: "recovery"}
	return &study{
		name:          "recovery",
		isUnpublished: true,
		jobs:          []job{{system: node, rows: []trial.Row{row}}},
		render:        func(r *report.Report, _ string) report.Sections { return report.Sections{"recovery": r.Recovery()} },
	}
}
