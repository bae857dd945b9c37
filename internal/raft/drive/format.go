package drive

import "github.com/connectraft/connect/internal/raft/rollout"

// MayUse reports whether the leader may propose a command of format level f. A group that has reached the level keeps using it,
// even while members are down.
func (g *Group) MayUse(f rollout.Format) bool {
	return g.Uses(f) || g.Node.Formats.Check(f) == nil
}

// MayStore reports whether files that only this node reads may use format level f. Once any of its data does, the node cannot be
// downgraded anyway, so it need not wait for the announcements of other members after a restart.
func (g *Group) MayStore(f rollout.Format) bool {
	return f <= g.Node.Formats.Used.Level() || g.MayUse(f)
}

// Uses reports whether the group has reached format level f.
func (g *Group) Uses(f rollout.Format) bool { return f <= g.Applier.format.Level() }

// recordFormat must be called when the group's state or log starts to need format level f.
func (a *Applier) recordFormat(f rollout.Format) {
	a.format.Record(f)
	a.group.Node.Formats.Used.Record(f)
}
