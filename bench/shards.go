package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// shards measures how write throughput scales from three to six nodes. The nodes are throttled, so they need longer runs.
func shards() *study {
	setup := func(name string, flags ...string) job {
		return job{rows: []trial.Row{{Name: name}}, system: system{
			System: report.System{Name: report.Connect, Title: "Connect", Kind: serverKind}, binary: "shards", flags: flags}}
	}
	return &study{name: "shards", durationFactor: 4, jobs: []job{
		setup("3 nodes, unsharded", "-nodes=3", "-shards=0"),
		setup("3 nodes, 24 shards", "-nodes=3", "-shards=24"),
		setup("6 nodes, 24 shards", "-nodes=6", "-shards=24"),
	}, render: func(r *report.Report, _ string) report.Sections { return report.Sections{"shards": r.Shards()} }}
}
