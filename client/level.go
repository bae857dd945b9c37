package client

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// ReadLevel is the consistency level of a read.
type ReadLevel struct {
	level wire.Level
	bound uint64
}

var (
	// Linearizable reads reflect every write that was acknowledged anywhere before the read began.
	Linearizable = ReadLevel{}
	// Lease reads give the same guarantee as long as the nodes' clock rates are within 10 % of each other, and all
	// members have the same raft.tick and raft.election_ticks. They are faster, because a leader that holds a lease does
	// not contact a quorum, but they delay failover. Pausing a virtual machine can break the guarantee, and that of Stale.
	Lease = ReadLevel{level: wire.Lease}
)

// AtLeast returns a read level at which the serving node first waits until it has applied index. Pass the Result.Index
// of a write to read that write from any node. Each shard has its own indexes. A typed call returns no index.
func AtLeast(index uint64) ReadLevel { return ReadLevel{wire.AtLeast, index} }

// Stale returns a read level with bounded staleness. Any node can serve the read, and the response is at most maxAge
// out of date when the read starts. If maxAge is 0 or less, staleness is unbounded and the node responds without
// contacting its peers.
func Stale(maxAge time.Duration) ReadLevel {
	if maxAge <= 0 {
		return ReadLevel{level: wire.Stale}
	}
	return ReadLevel{wire.Stale, max(1, uint64(maxAge/time.Microsecond))}
}

// At returns a caller whose reads use the given level: seats.Holder.Call(ctx, g.At(client.Lease), "1A").
func (g *Group) At(level ReadLevel) statemachine.Caller { return leveled{g, level} }

type leveled struct {
	group *Group
	level ReadLevel
}

func (l leveled) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	if !request.IsRead {
		return l.group.Call(ctx, request)
	}
	a := l.group.attemptsOf(request)
	a.request.Level, a.request.Bound = l.level.level, l.level.bound
	r, err := l.group.do(ctx, a)
	return r.Answer, err
}
