package node

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/statemachine"
)

// Group is one raft group on this node. It is safe for concurrent use.
//
// Three stages work for a group: the event loop calls its core, the log writer writes its part of the log, and the apply
// stage calls its state machine. Package drive has their logic; this package adds goroutines and locks.
type Group struct {
	id     uint64
	node   *Node
	worker *worker
	log    *slog.Logger
	drive  *drive.Driver

	admission admission // of this node's own calls
	forwarded admission // of those that other nodes forward
	inbox     struct {
		sync.Mutex
		drive.Inbox
		since int64 // when the oldest command in the inbox arrived, 0 = there is none
	}
	timer      writeTimer
	scheduled  atomic.Bool // a turn is due
	tasks      *serial[drive.Task]
	snapshots  snapshots
	state      *diskState // nil = the state is in memory
	queries    *queries   // of the state on disk
	divergence *divergence.Group

	starting        sync.WaitGroup
	startupWake     chan struct{}              // holds a token when a peer has answered
	reportedMembers atomic.Pointer[Membership] // the newest membership from a peer that reported this node's removal
}

// newGroup makes a group that no other part of the node knows of yet. first lists its initial members.
func (n *Node) newGroup(id uint64, machine statemachine.Machine, first []uint64) *Group {
	w := n.workerOf(id)
	g := &Group{id: id, node: n, worker: w, log: n.log.With("group", id), startupWake: make(chan struct{}, 1)}
	g.snapshots.group = g
	g.timer.observation, g.timer.group = &n.observation, id
	env := groupEnvironment{g}
	shared := &drive.Group{ID: id, Node: n.drive, Log: g.log, InitialMembers: first,
		Events: env, ApplyStage: env, Limiter: env, SnapshotSender: env, Observer: env}
	g.snapshots.space = n.space.NewGroup(shared, n.statePath(id), &g.snapshots)
	shared.Snapshots.Store = &g.snapshots
	g.divergence = n.divergence.NewGroup(shared, machine, divergenceHost{g})
	stage := apply.New(g.divergence.Machine)
	if stage.IsDurable() {
		g.state, g.queries = &diskState{stage: stage, machine: g.divergence.Machine, dir: n.statePath(id)}, newQueries(n.pool)
		shared.State = g.state
	}
	shared.Applier = drive.NewApplier(shared, timedStage{stage, &g.timer})
	g.drive = drive.NewDriver(shared, w.loop)
	g.openApply()
	for _, a := range []*admission{&g.admission, &g.forwarded} {
		a.group.limit(n.options.InflightCommands, n.options.InflightBytes)
	}
	g.admission.node, g.forwarded.node = &n.inflight, &n.forwarded
	return g
}

// ID returns the id of the group.
func (g *Group) ID() uint64 { return g.id }

// Leader returns the node that leads the group as far as this node knows, 0 = none.
func (g *Group) Leader() uint64 { return replicaid.Member(g.leader()) }

// leader returns the replica ID of the leader, 0 = none.
func (g *Group) leader() uint64 { return g.drive.Leader.Load() }
