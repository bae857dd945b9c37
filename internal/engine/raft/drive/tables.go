package drive

import (
	"bytes"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// publishTables makes the size of the tables and the pending evictions visible to other goroutines.
func (a *Applier) publishTables() {
	tables := &a.group.Node.Tables
	if usage := a.state.TableUsage(); usage != a.tableUsage() {
		a.usage.Store(new(usage))
		tables.hasChanged.Store(true)
	}
	a.evictions.Store(a.state.PlanEvictions(tables.budget(a.group.ID)))
	a.oldestKey.Store(a.state.OldestKey())
}

// OldestKey returns the last result of [apply.State.OldestKey]. Any goroutine may call it.
func (a *Applier) OldestKey() int64 { return a.oldestKey.Load() }

func (a *Applier) tableUsage() apply.TableUsage {
	if usage := a.usage.Load(); usage != nil {
		return *usage
	}
	return apply.TableUsage{}
}

// Prepare implements [replica.Preparer]. It adds the user and the leader's evictions to a command that uses one of the tables.
func (c *Call) Prepare(command replica.Command) replica.Command {
	if command.System && !apply.IsSessionCommand(command.Data) {
		return command
	}
	if command.System && bytes.Equal(command.Data, apply.OpenSession()) { // here, because followers forward the plain command
		command.Data = apply.OpenExtraSession()
	}
	envelope := c.holder().Applier.evictions.Load().EnvelopeFor(c.User, command.Key)
	hasOtherSpelling := command.Key != nil && command.Key.Canonical != command.Key.ID
	if envelope != (replica.Envelope{}) || hasOtherSpelling { // otherwise the command has the same effect without one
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
