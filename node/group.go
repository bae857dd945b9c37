package node

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Group is one raft group on this node. It is safe for concurrent use.
//
// Three stages work for a group: the event loop calls its core, the log writer writes its part of the log, and the apply
// stage calls its state machine. Package drive has their logic; this package adds goroutines and locks.
type Group struct {
	id        uint64
	node      *Node
	eventLoop *eventLoop
	log       *slog.Logger
	drive     *drive.Driver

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

// ID returns the id of the group.
func (g *Group) ID() uint64 { return g.id }

// Leader returns the node that leads the group as far as this node knows, 0 = none.
func (g *Group) Leader() uint64 { return replicaid.Member(g.leader()) }

// leader returns the replica ID of the leader, 0 = none.
func (g *Group) leader() uint64 { return g.drive.Leader.Load() }
