package main

import (
	"slices"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// interfacesBinary runs every system of the study of interfaces. Locks have their own binary, because
// a baseline commit may lack leases.
const interfacesBinary, locksBinary = "interfaces", "locks"

// interfaces compares HTTP requests, feeds, locks and the operator's commands with their peers. sizes are the numbers of rows for those
// commands, or nil. If baseline is set, it also measures that commit.
func interfaces(chosen []system, sizes []int, baseline string) *study {
	if sizes == nil {
		sizes = []int{30_000, 300_000}
	}
	row := func(name string, operation trial.Operation, plan load.Plan) trial.Row {
		plan.Depth, plan.Keys = max(1, plan.Depth), max(1, plan.Keys)
		return trial.Row{Name: name, Operation: operation, Plan: plan}
	}
	var (
		put     = row("HTTP writes, 64 connections", trial.Put, load.Plan{Clients: 64, Keys: 10_000})
		keyed   = row("HTTP writes with idempotency keys", trial.KeyedPut, put.Plan)
		page    = row("HTTP pages of 1,000 rows", trial.Page, load.Plan{Clients: 1})
		batch   = row("HTTP commands of 500 KB", trial.Batch, load.Plan{Clients: 1})
		few     = row("feed with 100 consumers", trial.FanOut, load.Plan{Clients: 100, Rate: 100})
		many    = row("feed with 1,000 consumers", trial.FanOut, load.Plan{Clients: 1000, Rate: 100})
		catchUp = row("feed catch-up, events", trial.CatchUp, load.Plan{Keys: min(100_000, slices.Max(sizes))})
		inGo    = row("feed catch-up, Go client", trial.ClientCatchUp, catchUp.Plan)
		writers = row("64 writers and a feed with 1,000 consumers", trial.FanOutWrites, load.Plan{Clients: 1000, Rate: 100, Depth: 64})
		writer  = row("1 writer and a feed with 1,000 consumers", trial.FanOutWrites, many.Plan)
		lock    = row("lock handoffs, 8 clients", trial.Lock, load.Plan{Clients: 8})
	)
	s := &study{name: "interfaces", details: func(r *report.Report) string { return r.Interfaces() }}

	// add adds a job for each chosen system of those named. suffix distinguishes the rows of another configuration.
	add := func(names []string, suffix string, flags []string, rows ...trial.Row) {
		for i := range rows {
			rows[i].Name += suffix
		}
		for _, each := range chosen {
			if !slices.Contains(names, each.Name) {
				continue
			}
			each = interfacesSystem(each)
			each.flags = append(each.flags, flags...)
			if rows[0].Operation == trial.Lock {
				each.binary = locksBinary
			}
			s.jobs = append(s.jobs, job{system: each, rows: slices.DeleteFunc(slices.Clone(rows), each.lacks)})
			if each.Name == report.Connect && baseline != "" && each.binary != locksBinary {
				s.jobs = append(s.jobs, job{system: each.atCommit(baseline), rows: slices.Clone(rows)})
			}
		}
	}
	web := []string{"connect-typed", report.Etcd, "bare"}
	add(web, "", nil, put, page, batch, keyed)
	add([]string{"connect-typed", "nats"}, "", nil, few, many, catchUp, inGo)
	add(web[:1], "", nil, writers, writer)
	large := load.Plan{Keys: max(1, catchUp.Keys/25), ValueBytes: 16_000}
	add([]string{"connect-typed", "nats"}, " (16 KB)", nil,
		row(catchUp.Name, trial.CatchUp, large), row(inGo.Name, trial.ClientCatchUp, large))
	add([]string{"connect-typed", report.Etcd}, "", nil, lock)
	var operate trial.Row
	for _, size := range slices.Sorted(slices.Values(sizes)) {
		operate = row(report.Count(size, "row"), trial.Operate, load.Plan{Keys: size})
		add([]string{"connect-typed", report.Etcd}, "", nil, operate)
	}
	add(web, " (TLS)", []string{"-tls"}, put, keyed)
	add(web[:1], " (on disk)", []string{"-tables=[state]\nstorage = \"disk\"\n"}, put, page, batch, keyed, few, many, catchUp, inGo)
	add(web[:1], " (24 shards)", []string{"-tables=[shards]\ncount = 24\n"}, put, page, batch, keyed, few, many, catchUp, inGo)

	s.jobs = append(s.jobs, waiterJobs(chosen, baseline)...)

	line := func(row trial.Row, metric string) report.Line { return report.Line{Row: row.Name, Metric: metric} }
	s.render = func(r *report.Report, _ string) report.Sections {
		return report.Sections{"interfaces": r.Interfaces(
			line(put, trial.PerSecond), line(page, trial.PerSecond), line(batch, trial.PerSecond),
			line(few, trial.MedianDelay), line(few, trial.CPUPerEvent), line(many, trial.MedianDelay), line(catchUp, trial.PerSecond),
			line(inGo, trial.PerSecond), line(writers, trial.WriteRatio),
			line(lock, trial.PerSecond), line(operate, trial.ListTime), line(operate, trial.ReplayTime), line(operate, trial.SplitTime))}
	}
	return s
}

// interfacesSystem returns the form of a system that this study runs. Its etcd is an installed program.
func interfacesSystem(s system) system {
	switch s.Name {
	case "connect-typed":
		s.Name, s.Title = report.Connect, "Connect"
	case report.Etcd:
		s.requires = "etcd"
	}
	s.binary, s.flags = interfacesBinary, []string{"-system=" + s.Name}
	return s
}

// lacks reports whether a peer has no equivalent of a row.
func (s system) lacks(row trial.Row) bool {
	switch row.Operation {
	case trial.KeyedPut:
		return s.Name != report.Connect
	case trial.Batch:
		return s.Name == report.Etcd
	}
	return false
}
