package drive

import (
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Memory is what a node knows about its own memory and that of the other members. Every replica applies every command, so commands
// that may grow the state are rejected while any live member is short of memory. Unlike a full disk, that is no reason to transfer
// the leadership.
type Memory struct {
	// Full reports whether this node is short of memory; nil = it never is.
	Full func() bool
	// Frees reports whether a command is accepted while memory is short; nil = all are.
	Frees func(command []byte) bool
	// Allocates returns how many bytes a command may allocate beyond its own size; nil = no memory is reserved.
	Allocates func(command []byte) int64
	// Reserve and Unreserve count these bytes while the command is in flight. Reserve reports false if it has to wait.
	Reserve   func(bytes, groupBytes int64) bool
	Unreserve func(bytes int64)

	fullPeer atomic.Uint64 // a live member that is short of memory, as of the last tick; 0 = none
}

// heartbeatMemoryFull is a flag in the rejection level of a node heartbeat. Earlier releases interpret it as a full disk,
// and merely avoid the node as a leader.
const heartbeatMemoryFull = 1 << 7

func (m *Memory) isFull() bool { return m.Full != nil && m.Full() }

// MemoryFullAt returns a member that is short of memory, which may be this node; 0 if there is none.
func (n *Node) MemoryFullAt() uint64 {
	if n.Memory.isFull() {
		return n.ID()
	}
	return n.Memory.fullPeer.Load()
}

// checkMemory rejects a command that may grow the state while a member is short of memory. System commands pass, as with a full disk.
func (n *Node) checkMemory(c *Call) error {
	id := n.MemoryFullAt()
	if id == 0 || c.System || n.Memory.Frees == nil || n.Memory.Frees(c.Payload) {
		return nil
	}
	return fmt.Errorf("%w on node %d", ErrMemoryFull, replicaid.Member(id))
}

// reserveMemory is replica.Config.ReserveMemory. The check at admission sees only the commands that were applied by then, so the leader reserves
// memory for a command that may allocate much, and checks again, just before the command enters the log.
func (n *Node) reserveMemory(p replica.Proposal) (mustWait bool, err error) {
	c := p.(*Call)
	if n.Memory.Allocates == nil || c.System {
		return false, nil
	}
	bytes := n.Memory.Allocates(c.Payload)
	if bytes <= 0 {
		return false, nil
	}
	if n.Memory.Reserve(bytes, c.holder().reservedMemory.Load()) {
		c.holder().reservedMemory.Add(bytes)
		c.reservedMemory = bytes
	}
	return c.reservedMemory == 0, n.checkMemory(c)
}

// unreserveMemory ends the reservation of a call that has finished or is queued again, where it could block the calls before it.
func (c *Call) unreserveMemory() {
	if c.reservedMemory > 0 {
		c.Group.Node.Memory.Unreserve(c.reservedMemory)
		c.holder().reservedMemory.Add(-c.reservedMemory)
		c.reservedMemory = 0
	}
}

// watchPeerMemory records which member has reported a shortage in its last node heartbeat.
func (n *Node) watchPeerMemory() {
	full := uint64(0)
	for _, id := range n.Process.Members() {
		if p := (*n.Peers.known.Load())[id]; p != nil && p.alive.Load() && p.memoryFull.Load() {
			full = max(full, id)
		}
	}
	n.Memory.fullPeer.Store(full)
}
