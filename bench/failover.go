package main

import (
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// failover measures how long operations are unavailable after the leader fails.
func failover(chosen []system) *study {
	s := &study{name: "failover", render: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"failover": r.Failover(), "failover headline": r.FailoverHeadline()}
	}}
	add := func(to system, failure trial.Failure, operations ...string) {
		s.jobs = append(s.jobs, failureJob(to, failure, operations...))
	}
	for _, system := range chosen {
		switch system.Name {
		case "connect-native":
			add(failoverSystem(), trial.Killed, report.GoWrites, report.HTTPWrites, report.RedisWrites,
				report.Reads, report.Watches, report.Effects)
			add(failoverSystem(), trial.Killed, report.Timers) // The writes of other rows would fire the timer.
			add(failoverSystem("-nodes=6", "-shards=24", "-small-log"), trial.Killed, report.ShardWrites)
			add(failoverSystem(), trial.Stopped, report.GoWrites, report.HTTPWrites, report.Watches)
		case report.Etcd:
			add(system, trial.Killed, report.GoWrites)
			add(system, trial.Stopped, report.GoWrites)
		}
	}
	return s
}

// failoverSystem returns Connect with a service that has all the operations whose pause is measured.
func failoverSystem(flags ...string) system {
	return system{System: report.System{Name: report.Connect, Title: "Connect", Kind: serverKind}, binary: "failover", flags: flags}
}

// failureJob returns a job whose operations are measured during the same failures.
func failureJob(of system, failure trial.Failure, operations ...string) job {
	j := job{system: of}
	for _, operation := range operations {
		j.rows = append(j.rows, trial.Row{Name: report.FailoverRow(failure, operation), Failure: failure})
	}
	return j
}
