package timers

import (
	"context"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// stallMin is the apply backlog that counts as a stall. Its cause may be one long task or many short ones.
const stallMin = 200 * time.Millisecond

// watchStalls suspends the timers of a group with a grace period while its state machine is stalled. Clients get no responses then, but
// the leader keeps appending entries, so the log would show no outage. Measuring the stall during apply would make replicas diverge.
func (c *Clock) watchStalls(ctx context.Context) {
	graces := slices.DeleteFunc(slices.Clone(c.declarations), func(d *typed.Declaration) bool { return !d.IsGrace })
	for len(graces) > 0 && async.Sleep(ctx, minTickInterval) {
		for _, g := range c.backend.Node.Groups() {
			b, ok := c.backlogOf(g.ID())
			if !ok {
				continue
			}
			active, _ := c.backend.Rollout.Node.Active(g.ID())
			hasGrace := slices.ContainsFunc(graces, func(d *typed.Declaration) bool { return d.AppliesIn(active) })
			if !hasGrace || private.Of(g).ApplyBacklog() < stallMin {
				b.stalledAt.Store(nil)
			} else if at := b.stalledAt.Load(); at == nil || time.Since(*at) >= suspendedTickInterval { // another member may have resumed them
				b.stalledAt.Store(new(time.Now()))
				c.tasks.Go(func(ctx context.Context) { c.tick(ctx, []*node.Group{g}) })
			}
		}
	}
}
