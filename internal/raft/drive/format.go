package drive

import (
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// A leader activates the newest format level as soon as rollout.Gate allows it. It queues the
// activation ahead of other commands, so a new cluster has the level before its first write. While
// the gate is closed, commands proceed at the group's current level.

// Uses reports whether the applied state has reached format level f.
func (g *Group) Uses(f rollout.Format) bool { return f <= g.Applier.format.Level() }

// publishFormat makes the format level of the state visible to other goroutines.
func (a *Applier) publishFormat() {
	a.format.Record(a.state.Format())
	a.group.Node.Formats.Used.Record(a.state.Format())
}

// mayActivateFormat reports whether the group lacks the newest format level, and may activate it.
func (g *Group) mayActivateFormat() bool {
	if g.Uses(rollout.NewestFormat) || !g.Node.Formats.Allows(rollout.NewestFormat) {
		return false
	}

	// Only the first command of group 1 can create the shards.
	shards, _ := g.Node.Catalog().Sharding()
	awaitsShards := g.ID == apply.FirstGroup && shards != g.Node.Shards.Count
	return !awaitsShards && !g.Node.Disk.LogIsFull()
}

// activateFormat queues the activation, unless it is pending or not allowed. A replica without a
// leader does so too, because it would propose its queued commands right after winning the election.
func (d *Driver) activateFormat() {
	mayLead := d.IsLeader() || d.Leader.Load() == 0
	if !d.mayActivateFormat() || !mayLead || d.hasActivation.Swap(true) {
		return
	}

	d.core.Propose([]replica.Proposal{&Call{
		Group:        d.Group,
		Payload:      apply.ActivateFormat(rollout.NewestFormat),
		System:       true,
		isActivation: true,
		Waiter:       activationWaiter{d},
	}})
}

// activationWaiter allows another attempt after an activation has failed.
type activationWaiter struct{ driver *Driver }

func (w activationWaiter) Notify(c *Call) { w.driver.hasActivation.Store(c.Err == nil) }

// tickFormats activates the format level in groups without writes, which may be quiesced.
func (n *Node) tickFormats() {
	if n.Peers.Ticks()%int64(n.ElectionTicks) != 0 {
		return
	}
	n.Process.Each(func(g *Group) {
		if g.IsLeader() && g.mayActivateFormat() {
			g.Do(func(*replica.Replica) { g.driver.activateFormat() })
		}
	})
}
