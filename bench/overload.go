package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// overload offers Connect three times its peak rate, with two limits on a group's commands in flight:
// the default, and a limit for a service whose clients would rather be refused than wait.
func overload() *study {
	s := &study{name: "overload", show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"overload": r.Overload()}
	}}
	for _, bound := range []int{65_536, 8192} {
		cluster := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: libraries}, program: "connect",
			flags: []string{fmt.Sprintf("-inflight=%d", bound)}}
		row := trial.Row{Name: report.Count(bound, "command"), Plan: usual(), Overload: 3}
		row.Clients = 1024 // enough to reach the peak
		s.turns = append(s.turns, turn{system: cluster, rows: []trial.Row{row}})
	}
	return s
}
