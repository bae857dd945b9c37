package main

import (
	"fmt"

	"github.com/connectraft/connect/bench/report"
)

// system describes how to run a system under test. binary is the name of a package in ./systems.
type system struct {
	report.System
	binary   string
	flags    []string
	requires string // external command that must be installed, if any
	commit   string // if set, the binary is built against this commit of Connect
}

// atCommit returns the same system, built against another commit of Connect.
func (s system) atCommit(commit string) system {
	s.Name, s.Title, s.commit = s.Name+"-baseline", fmt.Sprintf("%s, `%s`", s.Title, commit), commit
	return s
}

const (
	libraryKind = "libraries, three nodes in one process"
	serverKind  = "servers, called over TCP"
)

func systems() []system {
	return []system{
		{System: report.System{Name: "bound", Title: "baseline", Kind: libraryKind}, binary: "bound"},
		{System: report.System{Name: "connect", Title: "Connect", Kind: libraryKind}, binary: "connect"},
		{System: report.System{Name: "hashicorp", Title: "hashicorp/raft", Kind: libraryKind}, binary: "hashicorp"},
		{System: report.System{Name: report.Dragonboat, Title: "dragonboat", Kind: libraryKind}, binary: "dragonboat"},
		{System: report.System{Name: "connect-native", Title: "Connect, Go client", Kind: serverKind}, binary: "connectkv",
			flags: []string{"-native"}},
		{System: report.System{Name: "connect-resp", Title: "Connect, Redis protocol", Kind: serverKind}, binary: "connectkv"},
		{System: report.System{Name: "connect-typed", Title: "Connect, typed", Kind: serverKind}, binary: "connectkv",
			flags: []string{"-typed=memory"}},
		{System: report.System{Name: "connect-disk", Title: "Connect, on disk", Kind: serverKind}, binary: "connectkv",
			flags: []string{"-typed=disk"}},
		{System: report.System{Name: "etcd", Title: "etcd", Kind: serverKind}, binary: "etcd"},
		{System: report.System{Name: "redis", Title: "Redis, not replicated", Kind: serverKind}, binary: "redis",
			requires: "redis-server"},
		{System: report.System{Name: "bare", Title: "`net/http`, not replicated", Kind: serverKind}, binary: interfacesBinary},
		{System: report.System{Name: "nats", Title: "NATS", Kind: serverKind}, binary: interfacesBinary, requires: "nats-server"},
	}
}

// comparisons returns the rows of the README's headline table.
func comparisons() []report.Comparison {
	return []report.Comparison{
		{Workload: "three servers, 64 writers", Row: write64, Connect: "connect-native", Other: "etcd",
			Difference: "Connect keeps the latest values in memory. etcd does more: it keeps every revision in bbolt, and uses gRPC."},
		{Workload: "three servers, 64 linearizable readers", Row: read64, Connect: "connect-native", Other: "etcd",
			Difference: "Connect reads from memory, and etcd from its multi-version store."},
		{Workload: "three nodes in one process, 1 writer", Row: write1, Connect: "connect", Other: "hashicorp",
			Difference: "A single writer leaves nothing to batch, so both wait for the same fsyncs and messages."},
		{Workload: "three nodes in one process, 1,024 writers", Row: write1024, Connect: "connect", Other: "hashicorp",
			Difference: "The state machine is the same. Connect packs many commands into a log entry, and hashicorp/raft one."},
		{Workload: "the same, against the closest peer", Row: write1024, Connect: "connect", Other: report.Dragonboat,
			Difference: "dragonboat also has one command per entry, and keeps its log in Pebble."},
	}
}

// ratios returns the pairs of systems whose throughput is compared in every row.
func ratios() [][2]string {
	return [][2]string{
		{"connect", "bound"}, {"connect", "hashicorp"}, {"connect", "dragonboat"},
		{"connect-native", "redis"}, {"connect-native", "etcd"}, {"connect-disk", "connect-typed"}, {"connect-disk", "etcd"},
	}
}
