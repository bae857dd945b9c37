package timers

import (
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/system/private"
)

// lacksSpace reports whether the index builds of a group must pause. They do as soon as writes are rejected, so that they neither
// suspend the timers that free memory nor use the disk's reserve for deletes.
func (c *Clock) lacksSpace(group uint64) bool {
	g := c.backend.EarlyNode().Group(group)
	return g != nil && (c.backend.Heap.ClusterPressure() >= memory.WritesRejected || private.Of(g).IsDiskReserved())
}

// DelaysActivation is for rollout.Link. Duplicates cause no delay, because resolving them may need the next version. For the same
// reason, neither does a paused build that a supported version removes.
func (c *Clock) DelaysActivation(group uint64) bool {
	b, ok := c.backlogOf(group)
	return ok && slices.ContainsFunc(b.indexBuilds(), func(build typed.IndexBuild) bool {
		i := slices.IndexFunc(c.declarations, func(d *typed.Declaration) bool { return d.Name == "index "+build.Name })
		if i < 0 || !build.IsRunning || build.IsRemoving {
			return false
		}
		until := int64(c.declarations[i].Until)
		isRemovedLater := until != 0 && until <= c.backend.Rollout.Common.Load()
		return !isRemovedLater || !c.lacksSpace(group)
	})
}

// OutdatedIndex is for rollout.Link.
func (c *Clock) OutdatedIndex(group uint64) (name string) {
	if b, ok := c.backlogOf(group); ok {
		name, _ = b.outdatedIndex.Load().(string)
	}
	return name
}

// IndexBuilds describes the incomplete indexes of the local replicas.
func (c *Clock) IndexBuilds() (list []admin.IndexBuild) {
	if !c.backend.IsOpen() {
		return nil
	}
	for _, g := range c.backend.Node.Groups() {
		b, ok := c.backlogOf(g.ID())
		if !ok {
			continue
		}
		for _, build := range b.indexBuilds() {
			report := admin.IndexBuild{Group: g.ID(), Name: build.Name, IsRunning: build.IsRunning, Duplicates: build.Duplicates}
			if g.Leader() == c.backend.Config.Node.ID && !build.IsRemoving {
				isPaused := build.IsRunning && c.lacksSpace(g.ID())
				report.IsBlocked = isPaused || build.Duplicates > 0
			}
			list = append(list, report)
		}
	}
	return list
}

func (c *Clock) blockedBuilds() int {
	return len(slices.DeleteFunc(c.IndexBuilds(), func(b admin.IndexBuild) bool { return !b.IsBlocked }))
}
