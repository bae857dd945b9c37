package drive

import (
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// A leader activates the newest format level as soon as rollout.Gate allows it. It queues the
// activation ahead of other commands, so a new cluster has the level before its first write. While
// the gate is closed, commands proceed at the group's current level.

// Format returns the format level of the applied state, or 0 below rollout.Format06.
func (g *Group) Format() rollout.Format { return rollout.Format(g.Applier.format.Load()) }

// mayActivateFormat reports whether the group lacks the newest format level, and may activate it.
func (g *Group) mayActivateFormat() bool {
	n := g.Node
	if g.Format() == rollout.NewestFormat || n.Disk.LogIsFull() {
		return false
	}
	isAllowed := n.Formats.Allows(rollout.NewestFormat)

	if g.ID == apply.FirstGroup {
		shards, _ := n.Catalog().Sharding()
		return isAllowed && shards == n.Shards.Count // only its first command can create the shards
	}
	if !g.CreatedAtRuntime {
		return isAllowed
	}

	// Group 1 lists the members of shards and created groups. Once it has the level, a downgrade is
	// ruled out. Before that, the gate knows all members only if the local replica is up to date.
	first := n.first.Load()
	if first == nil {
		return false
	}
	isUpToDate := first.CaughtUp.Load() && !first.Stopped()
	return first.Format() == rollout.NewestFormat || (isAllowed && isUpToDate)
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
