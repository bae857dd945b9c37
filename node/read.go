package node

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
)

// ReadLevel is the consistency level of a read. Every level may be asked on every node, learners included.
// The zero value is Linearizable.
type ReadLevel struct{ level drive.Level }

// Linearizable: the response reflects every command acknowledged anywhere before the read began. It costs
// a round of heartbeats, which all reads that wait at one time share.
var Linearizable = ReadLevel{}

// Lease is Linearizable as long as the clocks of the members run at the same rate within 10%, and all members have
// the same Tick and ElectionTicks. Do not use it while changing these options node by node. The leader answers at once
// while it has a lease; otherwise, and on other nodes, the read costs a ReadIndex round trip.
var Lease = ReadLevel{drive.Level{Freshness: replica.Freshness{Leased: true}}}

// Stale: the response reflects every command that was acknowledged anywhere at least maxAge before the read began. That
// holds on every node: a node that is partitioned for longer does not answer.
//
// If maxAge is 0 or less, the response is this node's current state, however old, and no other node is asked. For a state
// on disk that may be the last commit, usually less than a second old, so a read may miss what an earlier read has
// seen. To avoid that, use [AtLeast] with the index of the earlier Result.
func Stale(maxAge time.Duration) ReadLevel {
	if maxAge <= 0 {
		return ReadLevel{drive.Level{Local: true}}
	}
	return ReadLevel{drive.Level{Freshness: replica.Freshness{MaxAge: maxAge}}}
}

// AtLeast: the response reflects the log up to index, which comes from the Result of a command or of an earlier read. The
// read waits until this node has applied that index, and asks no other node.
func AtLeast(index uint64) ReadLevel { return ReadLevel{drive.Level{Local: true, Index: index}} }

// leaseDrift shortens a lease by 1/leaseDrift, to allow for clocks of different speed.
const leaseDrift = 10

// lease is how long a leader may answer reads after the beginning of a round (replica.Config.Lease).
func (o *Options) lease() time.Duration {
	d := time.Duration(max(0, o.ElectionTicks-2)) * o.Tick
	return d - d/leaseDrift
}

// GoRead queues a read and returns at once. It may be asked on any node.
func (g *Group) GoRead(query []byte, level ReadLevel) Call {
	c := newRead(g, query, level)
	if err := g.admit(&c.Call, false); err != nil {
		c.Reject(err)
		return c.handle()
	}
	g.drive.Read(&c.Call)
	return c.handle()
}

// Read runs a query on the state machine at the given consistency level. At the in-flight limit it waits, as Propose
// does.
func (g *Group) Read(ctx context.Context, query []byte, level ReadLevel) (Result, error) {
	return g.runRead(ctx, newRead(g, query, level))
}

func (g *Group) runRead(ctx context.Context, c *pooledCall) (Result, error) {
	if err := g.awaitAdmission(ctx, c, false); err != nil {
		return Result{}, err
	}
	g.drive.Read(&c.Call)
	return c.wait(ctx, nil, nil)
}

// repeatRead runs a read again whose response of so many bytes was dropped, once there is room for it.
func (g *Group) repeatRead(ctx context.Context, dropped *drive.Call, bytes int) (Result, error) {
	budget := g.node.options.Responses.Of(true)
	if err := budget.Reserve(ctx, bytes); err != nil {
		return Result{}, fmt.Errorf("%w before %w", dropped.Err, err)
	}
	defer budget.Release(bytes)
	c := newRead(g, dropped.Payload, ReadLevel{level: dropped.Level})
	c.Response.IsReserved = true
	return g.runRead(ctx, c)
}

// CatchUp returns when this node has applied everything that was acknowledged anywhere before the call. Afterwards
// [Group.Membership] and [Node.Catalog] are at least that recent. It is a linearizable read without a query.
func (g *Group) CatchUp(ctx context.Context) error {
	c := newRead(g, nil, Linearizable)
	c.System = true
	_, err := g.runRead(ctx, c)
	return err
}

func newRead(g *Group, query []byte, level ReadLevel) *pooledCall {
	c := newCall(g, query)
	c.Level, c.Response.IsRead = level.level, true
	return c
}
