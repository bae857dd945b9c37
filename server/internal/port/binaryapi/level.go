package binaryapi

import (
	"math"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
)

// isLocalRead reports whether a read is served from local state without contacting the leader.
func isLocalRead(f wire.Frame) bool {
	return f.Level == wire.AtLeast || f.Level == wire.Stale && f.Bound == 0
}

func readLevel(level wire.Level, bound uint64) node.ReadLevel {
	switch level {
	case wire.Lease:
		return node.Lease
	case wire.AtLeast:
		return node.AtLeast(bound)
	case wire.Stale:
		const max = uint64(math.MaxInt64 / time.Microsecond)
		return node.Stale(time.Duration(min(bound, max)) * time.Microsecond)
	}
	return node.Linearizable
}
