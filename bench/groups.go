package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// groups spreads the usual load over a growing number of Raft groups, in Connect and in dragonboat.
func groups() *study {
	s := &study{name: "groups", show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"groups": r.Groups()}
	}}
	for _, count := range []int{1, 24, 100, 1000} {
		row := trial.Row{Name: report.Count(count, "group"), Plan: usual()}
		for _, library := range systems() {
			if library.Name == report.Connect || library.Name == report.Dragonboat {
				library.flags = []string{fmt.Sprintf("-groups=%d", count)}
				s.turns = append(s.turns, turn{system: library, rows: []trial.Row{row}})
			}
		}
	}
	return s
}
