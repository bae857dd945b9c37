package node

import (
	"time"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// machineClocks returns a function that reads this machine's clocks with one time.Now. That is enough to
// notice that the machine was suspended: the operating system then advances the wall clock, by as much
// as Linux's CLOCK_BOOTTIME, while Go's monotonic clock either stands still or advances with it.
func machineClocks() func() clocks.Reading {
	started := time.Now()
	return func() clocks.Reading {
		now := time.Now()
		return clocks.Reading{Wall: now.UnixNano(), Mono: int64(now.Sub(started))}
	}
}

// Now returns the time of day: that of this machine, or that of the majority of the members if the two are far apart. Use it
// for a time that is compared with the times of commands. Unlike those it may go back.
func (n *Node) Now() time.Time { return time.Unix(0, n.drive.Clock.Now().Trusted()) }

// ClockOffsets returns how far the wall clock of each other member is ahead of this node's, minus the
// transit time of the member's last message. Members that have not been heard from yet are missing.
func (n *Node) ClockOffsets() map[uint64]time.Duration {
	offsets := map[uint64]time.Duration{}
	for id, offset := range n.drive.Clock.Offsets() {
		if _, known := offsets[replicaid.Member(id)]; !known || n.drive.Peers.Alive(id) {
			offsets[replicaid.Member(id)] = offset
		}
	}
	return offsets
}
