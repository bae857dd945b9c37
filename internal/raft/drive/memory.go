package drive

import (
	"fmt"
	"sync/atomic"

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

	fullPeer atomic.Uint64 // a live member that is short of memory, as of the last tick; 0 = none
}

// beatMemoryFull is a bit of the refusal in a beat. Earlier releases take it for a full disk, and only avoid the node as a leader.
const beatMemoryFull = 1 << 7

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

// watchPeerMemory notes which member has reported a shortage in its last beat.
func (n *Node) watchPeerMemory() {
	full := uint64(0)
	for _, id := range n.Process.Members() {
		if p := (*n.Peers.known.Load())[id]; p != nil && p.alive.Load() && p.memoryFull.Load() {
			full = max(full, id)
		}
	}
	n.Memory.fullPeer.Store(full)
}
