package drive

import (
	"math"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// Tables holds what a leader needs to know about the node to bound the session table and the key table of its group.
type Tables struct {
	// Limit returns the bytes that each table of one group may take. If it is nil, memory is not limited.
	Limit func() int64
}

func (t *Tables) limit() int64 {
	if t.Limit == nil {
		return math.MaxInt64
	}
	return t.Limit()
}

// publishTables makes the size of the tables and the pending evictions visible to other goroutines.
func (a *Applier) publishTables() {
	sessions, keys := a.state.TableBytes()
	a.sessionBytes.Store(sessions)
	a.keyBytes.Store(keys)
	a.evictions.Store(a.state.Evictions(a.group.Node.Tables.limit()))
	a.usesKeys.Store(a.state.UsesKeys())
}

// Prepare implements [replica.Preparer]. It adds the user and the leader's evictions to a command that uses one of the tables.
//
// Only the leader decides whether a group uses envelopes, and the decision is permanent. Otherwise a command could lack the user
// that its session requires, or miss the key that its first attempt has stored.
func (c *Call) Prepare(command replica.Command) replica.Command {
	if command.System && !apply.IsSessionCommand(command.Data) {
		return command
	}
	g := c.holder()
	envelope := g.Applier.evictions.Load().EnvelopeFor(c.User, command.Key)
	hasOtherSpelling := command.Key != nil && command.Key.Canonical != command.Key.ID
	if envelope == (replica.Envelope{}) && !hasOtherSpelling {
		return command // has the same effect without an envelope, so earlier releases can still read the log
	}
	if g.MayUse(rollout.Format05) {
		g.Applier.recordFormat(rollout.Format05)
		command.Envelope = new(envelope)
	}
	return command
}

// TableBytes returns the approximate memory of the sessions and of the idempotency keys, summed over the replicas on this node.
// Any goroutine may call it.
func (n *Node) TableBytes() (sessions, keys int64) {
	n.Process.Each(func(g *Group) {
		sessions += g.Applier.sessionBytes.Load()
		keys += g.Applier.keyBytes.Load()
	})
	return sessions, keys
}
