package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// overload sends requests at three times Connect's peak rate. It compares the default limit on in-flight commands with a lower
// one, which favors early rejection over queueing.
func overload() *study {
	s := &study{name: "overload", render: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"overload": r.Overload()}
	}}
	for _, limit := range []int{65_536, 8192} {
		cluster := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: libraryKind}, binary: "connect",
			flags: []string{fmt.Sprintf("-inflight=%d", limit)}}
		row := trial.Row{Name: report.Count(limit, "command"), Plan: defaultPlan(), Overload: 3}
		row.Clients = 1024 // enough to reach the peak
		s.jobs = append(s.jobs, job{system: cluster, rows: []trial.Row{row}})
	}
	return s
}
