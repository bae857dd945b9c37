package drive

import (
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// A leader activates a format level as soon as rollout.Gate allows it. It queues the
// activation ahead of other commands, so a new cluster has the level before its first write. While
// the gate is closed, commands proceed at the group's current level.

// Format returns the format level of the applied state, or 0 below rollout.Format06.
func (g *Group) Format() rollout.Format { return rollout.Format(g.Applier.format.Load()) }

// AwaitsResume implements rollout.Node.
func (n *Node) AwaitsResume() bool {
	first, generation := n.first.Load(), string(n.AdvertisedIdentity().Cluster.Generation)
	if first == nil || generation == "" || first.Format() < rollout.Format15 {
		return false
	}
	return *first.Applier.resumed.Load() != generation
}

// Activation returns the system command that raises a group's format level to f.
func (n *Node) Activation(group uint64, f rollout.Format) []byte {
	generation := string(n.AdvertisedIdentity().Cluster.Generation)
	if group == apply.FirstGroup && f == rollout.Format15 && generation != "" {
		return apply.ActivateFormat15(generation)
	}
	return apply.ActivateFormat(f)
}

// allowedFormat returns the highest format level that the group may activate.
func (g *Group) allowedFormat() rollout.Format {
	n := g.Node
	if shards, _ := n.Catalog().Sharding(); g.ID == apply.FirstGroup && shards != n.Shards.Count {
		return 0 // only its first command can create the shards
	}
	if !g.CreatedAtRuntime {
		_, isNew := g.Applier.ServiceVersion() // during a replay it may be wrong: see checkProposal
		return n.Formats.Allowed(isNew)
	}

	// Group 1 lists the members of shards and created groups. Its level has already ruled out a
	// downgrade. For a higher one, the gate knows all members only if the local replica is up to date.
	first := n.first.Load()
	if first == nil {
		return 0
	}
	if isUpToDate := first.CaughtUp.Load() && !first.Stopped(); !isUpToDate {
		return first.Format()
	}
	return max(first.Format(), n.Formats.Allowed(false))
}

// formatToActivate returns the level that the group lacks and may activate now, or 0.
func (g *Group) formatToActivate() rollout.Format {
	if g.Format() == rollout.NewestFormat || g.Node.Disk.LogIsFull() {
		return 0
	}
	if f := g.allowedFormat(); f > g.Format() && f >= rollout.PreviousFormat {
		return f
	}
	return 0
}

// activateFormat queues the activation, unless it is pending or not allowed. A replica without a
// leader does so too, because it would propose its queued commands right after winning the election.
func (d *Driver) activateFormat() {
	f, mayLead := d.formatToActivate(), d.IsLeader() || d.Leader.Load() == 0
	if !mayLead || f <= rollout.Format(d.proposedFormat.Load()) {
		return
	}

	d.proposedFormat.Store(int32(f))
	d.core.Propose([]replica.Proposal{&Call{
		Group:     d.Group,
		Payload:   d.Node.Activation(d.Group.ID, f),
		System:    true,
		activates: f,
		Waiter:    activationWaiter{d},
	}})
}

// activationWaiter allows another attempt after an activation has failed.
type activationWaiter struct{ driver *Driver }

func (w activationWaiter) Notify(c *Call) {
	if c.Err != nil {
		w.driver.proposedFormat.Store(0)
	}
}

// tickFormats activates the format level in groups without writes, which may be quiesced.
func (n *Node) tickFormats() {
	if n.Peers.Ticks()%int64(n.ElectionTicks) != 0 {
		return
	}
	n.Process.Each(func(g *Group) {
		if g.IsLeader() && g.formatToActivate() != 0 {
			g.Do(func(*replica.Replica) { g.driver.activateFormat() })
		}
	})
}
