package shards

import "github.com/connectraft/connect/internal/engine/raft/drive"

// Hooks connect a Manager to the program that runs on the node.
type Hooks struct {
	// HandOver starts to transfer the leadership of a shard whose replica is moving away, and must not block. It lets the program
	// finish the leader's work first. If it is nil, the transfer starts immediately.
	HandOver func(group uint64)
	// AwaitsServiceVersion reports whether group 1 must activate a service version before the first write. It may be nil.
	AwaitsServiceVersion func() bool
}

// Manager combines the parts of this package for one node. Each part owns its fields.
type Manager struct {
	registrar
	gossip
	planner
	stepper
	Replicas *Replicas
}

// NewManager returns the Manager of a node. The caller must store it in n.ShardManager.
func NewManager(n *drive.Node, host Host, hooks Hooks) *Manager {
	m := &Manager{Replicas: newReplicas(n, host)}
	m.registrar = registrar{node: n, awaitsServiceVersion: hooks.AwaitsServiceVersion}
	m.gossip = gossip{node: n}
	m.planner = planner{node: n, steps: &m.stepper}
	m.stepper = stepper{node: n, host: host, registrar: &m.registrar, startHandOver: hooks.HandOver,
		handOvers: make([]shardHandOver, n.Shards.Count)}
	return m
}

// Tick implements drive.ShardManager.
func (m *Manager) Tick() {
	m.tickCatalog()
	m.UpdateGossip()
	m.tickPlanner(m.registrar.first.Load())
}
