package main

import (
	"slices"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// The flags of package servers for two kinds of deployment.
var (
	zones   = []string{"-round-trip=1ms", "-fsync=2ms"}
	regions = []string{"-round-trip=40ms", "-fsync=20ms"}
)

// delays compares Connect with etcd and the libraries on delayed links and disks.
func delays(chosen []system) *study {
	s := &study{name: "delays", render: func(r *report.Report, _ string) report.Sections { return report.Sections{"delays": r.Delays()} }}
	add := func(deployment string, flags []string, rows []trial.Row, names ...string) {
		rows = slices.Clone(rows)
		for i := range rows {
			rows[i].Name = deployment + ": " + rows[i].Name
		}
		for _, each := range chosen {
			if slices.Contains(names, each.Name) {
				each.flags = slices.Concat(each.flags, flags)
				s.jobs = append(s.jobs, job{system: each, rows: slices.Clone(rows)})
			}
		}
	}

	for _, ms := range []string{"1", "5"} {
		add("fsync "+ms+" ms", []string{"-round-trip=500us", "-fsync=" + ms + "ms"}, fewWriters(),
			"connect-typed", report.Etcd, report.Connect, "hashicorp", report.Dragonboat)
	}

	small := slices.DeleteFunc(rows(), func(r trial.Row) bool { return r.Name == write4KiB }) // the proxies would be the limit
	add("zones", zones, small, "connect-typed", report.Etcd)
	add("regions", regions, small, "connect-typed", report.Etcd)
	return s
}

// fewWriters returns workloads that are limited by the latency of a commit.
func fewWriters() (rows []trial.Row) {
	for _, clients := range []int{1, 4, 16} {
		row := trial.Row{Name: "write, " + report.Count(clients, "client"), Plan: defaultPlan()}
		row.Clients = clients
		rows = append(rows, row)
	}
	return rows
}

// faults measures leaders that fail without closing their connections, between regions. Each failure gets a new cluster, because a
// recently slow member would not lead again.
func faults(chosen []system) *study {
	s := &study{name: "faults", repetitionFactor: 7, concurrency: 4,
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"faults": r.Faults()} }}
	for _, failure := range []trial.Failure{trial.SlowLink, trial.SlowDisk, trial.StalledDisk, trial.CutOff, trial.Stopped} {
		add := func(to system, operations ...string) {
			to.flags = slices.Concat(to.flags, regions, []string{"-once"})
			s.jobs = append(s.jobs, failureJob(to, failure, operations...))
		}
		for _, each := range chosen {
			switch each.Name {
			case "connect-native":
				add(failoverSystem("-small-log"), report.GoWrites, report.HTTPWrites, report.KeyedWrites)
			case report.Etcd:
				add(each, report.GoWrites, report.HTTPWrites)
			}
		}
	}
	return s
}
