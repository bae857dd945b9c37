package main

import (
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// Names of rows that the headlines and other studies use.
const (
	write1    = "write, 1 client"
	write64   = "write, 64 clients"
	write1024 = "write, 1,024 clients"
	write4KiB = "write 4 KiB, 64 clients"
	read64    = "read, 64 clients"
)

// defaultPlan returns the workload for studies that vary something other than the load.
func defaultPlan() load.Plan { return load.Plan{Clients: 256, Depth: 1, Keys: 10_000, ValueBytes: 128} }

// rows returns the workloads that every system runs in the comparison.
func rows() []trial.Row {
	row := func(name string, clients, reads, valueBytes int) trial.Row {
		return trial.Row{Name: name, Plan: load.Plan{Clients: clients, Depth: 1, Reads: reads, Keys: 10_000,
			ValueBytes: valueBytes}}
	}
	return []trial.Row{
		row(write1, 1, 0, 128),
		row(write64, 64, 0, 128),
		row(write1024, 1024, 0, 128),
		row(read64, 64, 100, 128),
		row("9 reads for each write, 64 clients", 64, 90, 128),
		row(write4KiB, 64, 0, 4<<10), // last, so that its snapshots and compactions affect no other row
	}
}
