package drive

import (
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// publishTables makes the size of the tables and the pending evictions visible to other goroutines.
func (a *Applier) publishTables() {
	tables := &a.group.Node.Tables
	if usage := a.state.TableUsage(); usage != a.tableUsage() {
		a.usage.Store(new(usage))
		tables.hasChanged.Store(true)
	}
	if budget := tables.budget(a.group.ID); a.group.MayUse(rollout.Format06) {
		a.evictions.Store(a.state.PlanEvictions(budget))
	} else {
		a.evictions.Store(a.state.PlanEvictions05(budget))
	}
	a.usesKeys.Store(a.state.UsesKeys())
}

func (a *Applier) tableUsage() apply.TableUsage {
	if usage := a.usage.Load(); usage != nil {
		return *usage
	}
	return apply.TableUsage{}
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
	evictions := g.Applier.evictions.Load()
	if evictions.NeedsFormat06() != g.MayUse(rollout.Format06) {
		evictions = nil // there are none, or they were planned for the other rule; applying this command renews the plan
	}
	if evictions.NeedsFormat06() {
		g.Applier.recordFormat(rollout.Format06)
	}
	envelope := evictions.EnvelopeFor(c.User, command.Key)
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
		usage := g.Applier.tableUsage()
		sessions += usage.Sessions.Total()
		keys += usage.Keys.Total()
	})
	return sessions, keys
}
