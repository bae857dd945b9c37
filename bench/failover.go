package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// failover kills the leader of a new cluster after a short load. Election timeouts are random, so it needs more runs than other studies.
func failover(chosen []system) *study {
	s := &study{name: "failover", repetitionFactor: 2, durationFactor: 0.1, draw: noPictures,
		show: func(r *report.Report, _ string) report.Sections { return report.Sections{"failover": r.Failover()} }}
	row := trial.Row{Name: "kill -9 of the leader", KillLeader: true, Plan: usual()}
	row.Clients = 1
	for _, system := range chosen {
		if system.Name == "connect-native" || system.Name == "etcd" {
			s.turns = append(s.turns, turn{system: system, rows: []trial.Row{row}})
		}
	}
	return s
}
