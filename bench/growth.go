package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// usual is the baseline load. Each row of a study changes one of its parameters.
func usual() load.Plan { return load.Plan{Clients: 256, Depth: 1, Keys: 10_000, ValueBytes: 128} }

// growth measures Connect in rows in which one parameter grows and the others stay fixed. Each row
// starts with a new cluster. Where the machine may be the limit, the program bound runs the same row.
func growth() *study {
	s := &study{name: "growth", draw: noPictures, show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"growth": r.Growth()}
	}}
	add := func(dimension, name string, plan load.Plan, systems ...system) {
		for _, system := range systems {
			rows := []trial.Row{{Name: name, Dimension: dimension, Plan: plan}}
			s.turns = append(s.turns, turn{system: system, rows: rows, fill: dimension == report.Keys})
		}
	}
	cluster := system{System: report.System{Name: report.Connect, Title: "Connect", Kind: libraries}, program: "connect"}
	bound := system{System: report.System{Name: report.Bound, Title: "baseline", Kind: libraries}, program: "bound"}
	node := system{System: report.System{Name: "recovery", Title: "Connect", Kind: "one node"}, program: "recovery"}
	for _, clients := range []int{1, 4, 16, 64, 256, 1024, 4096} {
		plan := usual()
		plan.Clients = clients
		add(report.Clients, report.Count(clients, "client"), plan, cluster, bound)
	}
	for _, size := range []int{16, 128, 1 << 10, 8 << 10, 64 << 10} {
		plan := usual()
		plan.ValueBytes = size
		add(report.Values, report.Bytes(int64(size)), plan, cluster, bound)
	}
	for _, keys := range []int{1e4, 1e5, 1e6, 1e7} {
		plan := usual()
		plan.Keys = keys
		add(report.Keys, report.Count(keys, "key"), plan, cluster, bound)
	}
	for _, commands := range []int{1e5, 1e6, 1e7} {
		plan := usual()
		plan.Keys = commands
		add(report.Commands, report.Count(commands, "command"), plan, node)
	}
	return s
}
