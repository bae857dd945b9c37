package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// failover measures how long operations are unavailable after the leader fails. A job's rows are measured during the same
// failures.
func failover(chosen []system) *study {
	s := &study{name: "failover", render: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"failover": r.Failover(), "failover headline": r.FailoverHeadline()}
	}}
	add := func(to system, failure trial.Failure, operations ...string) {
		j := job{system: to}
		for _, operation := range operations {
			j.rows = append(j.rows, trial.Row{Name: report.FailoverRow(failure, operation), Failure: failure})
		}
		s.jobs = append(s.jobs, j)
	}
	connect := func(flags ...string) system {
		return system{System: report.System{Name: report.Connect, Title: "Connect", Kind: serverKind}, binary: "failover", flags: flags}
	}
	for _, system := range chosen {
		switch system.Name {
		case "connect-native":
			add(connect(), trial.Killed, report.GoWrites, report.HTTPWrites, report.RedisWrites,
				report.Reads, report.Watches, report.Effects)
			add(connect(), trial.Killed, report.Timers) // The writes of other rows would fire the timer.
			add(connect("-nodes=6", "-shards=24"), trial.Killed, report.ShardWrites)
			add(connect(), trial.Stopped, report.GoWrites)
		case report.Etcd:
			add(system, trial.Killed, report.GoWrites)
			add(system, trial.Stopped, report.GoWrites)
		}
	}
	return s
}
