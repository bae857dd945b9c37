package main

import "github.com/connectraft/connect/bench/report"

// system is a program in the directory systems, with its flags.
type system struct {
	report.System
	program string
	flags   []string
	needs   string // a program that has to be installed; "" = none
}

const (
	libraries = "libraries, three nodes in one process"
	serving   = "servers, called over TCP"
)

func systems() []system {
	return []system{
		{System: report.System{Name: "bound", Title: "baseline", Kind: libraries}, program: "bound"},
		{System: report.System{Name: "connect", Title: "Connect", Kind: libraries}, program: "connect"},
		{System: report.System{Name: "hashicorp", Title: "hashicorp/raft", Kind: libraries}, program: "hashicorp"},
		{System: report.System{Name: report.Dragonboat, Title: "dragonboat", Kind: libraries}, program: "dragonboat"},
		{System: report.System{Name: "connect-native", Title: "Connect, Go client", Kind: serving}, program: "connectkv",
			flags: []string{"-native"}},
		{System: report.System{Name: "connect-resp", Title: "Connect, Redis protocol", Kind: serving}, program: "connectkv"},
		{System: report.System{Name: "connect-typed", Title: "Connect, typed", Kind: serving}, program: "connectkv",
			flags: []string{"-typed=memory"}},
		{System: report.System{Name: "connect-disk", Title: "Connect, on disk", Kind: serving}, program: "connectkv",
			flags: []string{"-typed=disk"}},
		{System: report.System{Name: "etcd", Title: "etcd", Kind: serving}, program: "etcd"},
		{System: report.System{Name: "redis", Title: "Redis, not replicated", Kind: serving}, program: "redis",
			needs: "redis-server"},
	}
}

// comparisons are the headlines.
func comparisons() []report.Comparison {
	return []report.Comparison{
		{Work: "three servers, 64 writers", Row: write64, Connect: "connect-native", Other: "etcd",
			Difference: "Connect keeps the latest values in memory. etcd does more: it keeps every revision in bbolt, and uses gRPC."},
		{Work: "the same, with state on disk", Row: write64, Connect: "connect-disk", Other: "etcd",
			Difference: "Both use bbolt, but Connect keeps no revisions."},
		{Work: "three servers, 64 linearizable readers", Row: read64, Connect: "connect-native", Other: "etcd",
			Difference: "Connect reads from memory, and etcd from its multi-version store."},
		{Work: "three nodes in one process, 1,024 writers", Row: write1024, Connect: "connect", Other: "hashicorp",
			Difference: "The state machine is the same. Connect packs many commands into a log entry, and hashicorp/raft one."},
	}
}

// ratios are the pairs of systems whose throughput is compared in every row.
func ratios() [][2]string {
	return [][2]string{
		{"connect", "bound"}, {"connect", "hashicorp"}, {"connect", "dragonboat"},
		{"connect-native", "redis"}, {"connect-native", "etcd"}, {"connect-disk", "etcd"},
	}
}
