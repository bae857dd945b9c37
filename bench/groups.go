package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// groups spreads a fixed load over an increasing number of Raft groups, in Connect and in dragonboat.
func groups() *study {
	s := &study{name: "groups", render: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"groups": r.Groups()}
	}}
	for _, count := range []int{1, 24, 100, 1000} {
		row := trial.Row{Name: report.Count(count, "group"), Plan: defaultPlan()}
		for _, library := range systems() {
			if library.Name == report.Connect || library.Name == report.Dragonboat {
				library.flags = []string{fmt.Sprintf("-groups=%d", count)}
				s.jobs = append(s.jobs, job{system: library, rows: []trial.Row{row}})
			}
		}
	}
	return s
}
