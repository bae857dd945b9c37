package drive

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// A follower whose state machine is paused for a snapshot sends its reads to the leader, which answers them from its own state:
//
//	queries: u64 id │ uvarint queries │ query × queries
//	query:   u8 type │ uvarint age in ns │ uvarint length │ bytes
//
// The reply has the same format as for forwarded commands.
//
// Dispatchers use the same frame. They send a local read as a linearizable one, and repeat it until the response has reached
// Level.Index. If the leader waited for that index instead, it would delay all other reads of the frame.

// The types of queries. Only dispatchers send queryBarrier.
const (
	queryPlain byte = iota
	queryLeased
	queryBarrier
)

// forwardReads forwards reads to the leader during a blocking snapshot, and returns the reads that must be served locally.
func (d *Driver) forwardReads(reads []replica.Read) (rest []replica.Read) {
	leader := d.Leader.Load()
	if !d.inBlockingSnapshot() || leader == raft.None || leader == d.Node.ID() || d.readForwardTarget.Load() != leader {
		return reads
	}
	var calls []*Call
	for _, r := range reads {
		if canForward(r) {
			calls = append(calls, r.(*Call))
		} else {
			rest = append(rest, r)
		}
	}
	for _, c := range d.sendCalls(leader, KindQuery, calls) { // surely not sent
		c.Unclaim()
		rest = append(rest, c)
	}
	return rest
}

// forwardPendingReads is forwardReads for the reads that already wait in the core.
func (d *Driver) forwardPendingReads() {
	reads := d.core.TakeReads(canForward)
	if len(reads) > 0 {
		d.core.Read(d.forwardReads(reads))
	}
}

// canForward reports whether the leader may answer a read in place of this node.
func canForward(r replica.Read) bool {
	c, ok := r.(*Call)
	return ok && !c.Forwarded() && !c.System
}

// retryReads queues reads again after the leader has failed to answer them.
func (g *Group) retryReads(calls []*Call) {
	for _, c := range calls {
		c.Unclaim()
		if g.IsDispatcher() {
			g.retry([]replica.Proposal{c})
		} else {
			g.Read(c)
		}
	}
}

// HandleQuery handles a frame of reads from a peer; g is nil when the group does not run here.
func (n *Node) HandleQuery(g *Group, group, from uint64, payload []byte) error {
	batch, err := n.readFrame(g, group, from, KindQuery, payload)
	if err != nil {
		return err
	}
	for _, c := range batch.calls {
		if err := batch.admit(g, c); err != nil {
			c.Reject(err)
			continue
		}
		g.Read(c)
	}
	return nil
}

func appendQuery(dst []byte, c *Call) []byte {
	queryType := queryPlain
	if c.System {
		queryType = queryBarrier
	} else if c.Level.Freshness.Leased {
		queryType = queryLeased
	}
	dst = append(dst, queryType)
	dst = binary.AppendUvarint(dst, uint64(c.Level.Freshness.MaxAge))
	dst = binary.AppendUvarint(dst, uint64(len(c.Payload)))
	return append(dst, c.Payload...)
}

func (c *Call) readQuery(d *codec.Reader) {
	c.ResponseMemory.IsRead = true
	queryType := d.U8()
	c.Level.Freshness.Leased, c.System = queryType == queryLeased, queryType == queryBarrier
	c.Level.Freshness.MaxAge = time.Duration(d.Uvarint())
	c.Payload = d.Bytes()
}
