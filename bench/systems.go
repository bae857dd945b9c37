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
		{System: report.System{Name: "bound", Title: "the least work", Kind: libraries}, program: "bound"},
		{System: report.System{Name: "connect", Title: "Connect", Kind: libraries}, program: "connect"},
		{System: report.System{Name: "hashicorp", Title: "hashicorp/raft", Kind: libraries}, program: "hashicorp"},
		{System: report.System{Name: report.Dragonboat, Title: "dragonboat", Kind: libraries}, program: "dragonboat"},
		{System: report.System{Name: "connect-native", Title: "Connect, Go client", Kind: serving}, program: "connectkv",
			flags: []string{"-native"}},
		{System: report.System{Name: "connect-resp", Title: "Connect, Redis protocol", Kind: serving}, program: "connectkv"},
		{System: report.System{Name: "etcd", Title: "etcd", Kind: serving}, program: "etcd"},
		{System: report.System{Name: "redis", Title: "Redis, not replicated", Kind: serving}, program: "redis",
			needs: "redis-server"},
	}
}

// comparisons are the headlines.
func comparisons() []report.Comparison {
	return []report.Comparison{
		{Work: "three servers, 64 clients that write", Row: write64, Connect: "connect-native", Other: "etcd"},
		{Work: "three servers, 64 clients that read, linearizably", Row: read64, Connect: "connect-native", Other: "etcd"},
		{Work: "three nodes in a process, 1,024 callers that write", Row: write1024, Connect: "connect", Other: "hashicorp"},
	}
}
