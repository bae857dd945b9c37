package drive

import (
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/memory"
)

// Memory is what a node knows about its own memory and that of the other members. Every replica applies every command, so commands
// that may grow the state are rejected while any live member is short of memory. Unlike a full disk, that is no reason to transfer
// the leadership.
type Memory struct {
	// Heap is nil if memory is unlimited.
	Heap Heap
	// Frees reports whether a command is accepted while memory is short; nil = all are.
	Frees func(command []byte) bool
	// Allocates returns how many bytes a command may allocate beyond its own size; nil = no memory is reserved. It requires Heap.
	Allocates func(command []byte) int64

	fullPeer     atomic.Uint64 // a live member that is short of memory, as of the last tick; 0 = none
	peerPressure atomic.Uint32 // the pressure of fullPeer, which is the highest of all peers
}

// Heap monitors the memory of this node. [memory.Monitor] implements it and documents the methods.
type Heap interface {
	Pressure() memory.Pressure
	// Reserve and Unreserve count the result of Memory.Allocates while a command is in flight.
	Reserve(bytes, groupBytes int64) bool
	Unreserve(bytes int64)
	// ReserveCopy and MustDropCopies admit and end the memory of a contract.Copied view.
	ReserveCopy(bytes int64) (release func())
	MustDropCopies() bool
	// Pace is called after each entry is applied, and may block.
	Pace()
}

// heartbeatMemoryFull is a flag in the rejection level of a node heartbeat.
const heartbeatMemoryFull = 1 << 7

// The two bits below heartbeatMemoryFull hold the pressure minus one.
const (
	heartbeatPressureShift = 5
	heartbeatDiskMask      = 1<<heartbeatPressureShift - 1
)

// encodePressure returns the bits of a heartbeat's rejection level that describe memory.
func encodePressure(pressure uint8) uint8 {
	if pressure == 0 {
		return 0
	}
	return heartbeatMemoryFull | (pressure-1)<<heartbeatPressureShift
}

func decodePressure(level uint8) uint8 {
	if level&heartbeatMemoryFull == 0 {
		return 0
	}
	return (level&^heartbeatMemoryFull)>>heartbeatPressureShift + 1
}

func (m *Memory) pressure() uint8 {
	if m.Heap == nil {
		return 0
	}
	return uint8(m.Heap.Pressure())
}

// IsFull reports whether this node is under memory pressure.
func (m *Memory) IsFull() bool { return m.pressure() > 0 }

// MemoryPressure returns the highest pressure of a live member, which may be this node.
func (n *Node) MemoryPressure() uint8 {
	return max(n.Memory.pressure(), uint8(n.Memory.peerPressure.Load()))
}

// MemoryFullAt returns a member that is short of memory, which may be this node; 0 if there is none.
func (n *Node) MemoryFullAt() uint64 {
	if n.Memory.IsFull() {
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

// reserveMemory is part of checkProposal. The check at admission sees only the commands that were applied by then, so the leader reserves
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
	if n.Memory.Heap.Reserve(bytes, c.holder().reservedMemory.Load()) {
		c.holder().reservedMemory.Add(bytes)
		c.reservedMemory = bytes
	}
	return c.reservedMemory == 0, n.checkMemory(c)
}

// unreserveMemory ends the reservation of a call that has finished or is queued again, where it could block the calls before it.
func (c *Call) unreserveMemory() {
	if c.reservedMemory > 0 {
		c.Group.Node.Memory.Heap.Unreserve(c.reservedMemory)
		c.holder().reservedMemory.Add(-c.reservedMemory)
		c.reservedMemory = 0
	}
}

// watchPeerMemory records which member has reported the highest pressure in its last node heartbeat.
func (n *Node) watchPeerMemory() {
	full, highest := uint64(0), uint32(0)
	for _, id := range n.Process.Members() {
		if p := (*n.Peers.known.Load())[id]; p != nil && p.alive.Load() && p.memoryPressure.Load() > highest {
			full, highest = id, p.memoryPressure.Load()
		}
	}
	n.Memory.fullPeer.Store(full)
	n.Memory.peerPressure.Store(highest)
}
