package node

import (
	"time"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// machineClocks returns how the clocks of this machine are read, at the price of one time.Now. No other call
// is needed to notice that the machine was suspended: the operating system then moves the wall clock on,
// by as much as CLOCK_BOOTTIME of Linux, and the monotonic clock of Go stands still or moves with it.
func machineClocks() func() clocks.Reading {
	started := time.Now()
	return func() clocks.Reading {
		now := time.Now()
		return clocks.Reading{Wall: now.UnixNano(), Mono: int64(now.Sub(started))}
	}
}

// ClockOffsets returns how far the wall clock of each other member is ahead of that of this node, less the time that its last
// message took. A member that was not heard yet is missing.
func (n *Node) ClockOffsets() map[uint64]time.Duration {
	offsets := map[uint64]time.Duration{}
	for id, offset := range n.drive.Clock.Offsets() {
		if _, known := offsets[lifeid.Member(id)]; !known || n.drive.Peers.Alive(id) {
			offsets[lifeid.Member(id)] = offset
		}
	}
	return offsets
}
