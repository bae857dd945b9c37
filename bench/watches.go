package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// watches measures the notification latency of 10,000 watchers, and their cost in memory and write throughput.
func watches() *study {
	setup := func(name string, flags ...string) job {
		return job{rows: []trial.Row{{Name: name}}, system: system{
			System: report.System{Name: report.Connect, Title: "Connect", Kind: serverKind}, binary: "watch", flags: flags}}
	}
	return &study{
		name: "following", // Saved results use this name.
		jobs: []job{
			setup("1,000 answers", "-keys=1000"),
			setup("1,000 answers, a writer of other keys", "-keys=1000", "-writer"),
			setup("1 answer", "-keys=1"),
		},
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"following": r.Watches()} },
	}
}
