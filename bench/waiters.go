package main

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// waiterJobs returns the rows of the study of interfaces that pass jobs to waiting workers. Only Connect has them.
func waiterJobs(chosen []system, baseline string) (jobs []job) {
	i := slices.IndexFunc(chosen, func(s system) bool { return s.Name == "connect-typed" })
	if i < 0 {
		return nil
	}

	add := func(title, arguments string, plan load.Plan) {
		connect := interfacesSystem(chosen[i])
		connect.binary, connect.flags = "waiters", []string{"-arguments=" + arguments}
		var rows []trial.Row
		for _, waiters := range []int{300, 3000} {
			plan.Depth, plan.Keys = 1, waiters
			rows = append(rows, trial.Row{Name: fmt.Sprint(report.Count(waiters, "waiter"), ", ", title), Plan: plan})
		}
		jobs = append(jobs, job{system: connect, rows: rows})
		if baseline != "" {
			jobs = append(jobs, job{system: connect.atCommit(baseline), rows: slices.Clone(rows)})
		}
	}
	add("equal arguments", "equal", load.Plan{Clients: 1})
	add("distinct arguments", "workers", load.Plan{Clients: 1})
	add("distinct arguments, 16 producers", "workers", load.Plan{Clients: 16})
	add("distinct arguments, 50 jobs per second", "workers", load.Plan{Clients: 1, Rate: 50})
	add("distinct keys", "queues", load.Plan{Clients: 1})
	return jobs
}
