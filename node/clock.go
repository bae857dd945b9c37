package node

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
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

// skewed adds skew to the wall clock of read, unless skew is nil.
func skewed(read func() clocks.Reading, skew *atomic.Int64) func() clocks.Reading {
	if skew == nil {
		return read
	}
	return func() clocks.Reading {
		r := read()
		r.Wall += skew.Load()
		return r
	}
}

// Now returns the local wall-clock time. If the local clock is far from the clocks of a majority of the members,
// Now returns the majority's time instead. Unlike command timestamps, Now is not monotonic, so the timestamps stay ahead of it
// after most clocks were set back.
func (n *Node) Now() time.Time { return time.Unix(0, n.drive.Clock.Now().Trusted()) }

// Now estimates the group's replicated time. Compare replicated timestamps only with this clock.
func (g *privateGroup) Now() time.Time {
	return time.Unix(0, g.drive.ReplicatedTime(g.node.drive.Clock.Now()))
}

// TimeOffset returns how far the group's replicated time is ahead of [Node.Now].
func (g *privateGroup) TimeOffset() time.Duration {
	now := g.node.drive.Clock.Now()
	return time.Duration(max(g.drive.ReplicatedTime(now)-now.Trusted(), 0))
}

// OldestKeyAge returns the age of the group's oldest idempotency key, or 0 if it has none.
func (g *privateGroup) OldestKeyAge() time.Duration {
	created := g.drive.Applier.OldestKey()
	if created == 0 {
		return 0
	}
	return g.Now().Sub(time.Unix(0, created))
}

// ClockOffsets returns each peer's clock offset, keyed by member ID. A positive offset means that the peer's clock
// is ahead. Offsets are not corrected for network latency. Peers that have not sent a message yet are omitted.
func (n *Node) ClockOffsets() map[uint64]time.Duration {
	offsets := map[uint64]time.Duration{}
	for id, offset := range n.drive.Clock.Offsets() {
		if _, known := offsets[replicaid.Member(id)]; !known || n.drive.Peers.Alive(id) {
			offsets[replicaid.Member(id)] = offset
		}
	}
	return offsets
}
