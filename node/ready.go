package node

import (
	"context"
	"errors"
)

// readyPollsPerTick is how often WaitReady checks the group in one tick.
const readyPollsPerTick = 10

// WaitReady waits until [Group.Ready] returns nil. Call it after [Node.StartGroup]: calls fail immediately until the group has
// started, which may need the other members.
//
// WaitReady returns an error immediately if the group has failed or was removed from the cluster, or if the node has failed or is
// closed. It keeps waiting while this node is not a member, because the node may be added, even after a removal. If ctx is done
// first, the error includes the reason why the group is not ready.
func (g *Group) WaitReady(ctx context.Context) error {
	for !g.drive.Stopped() {
		reason := g.Ready()
		if reason == nil {
			return nil
		}
		if err := g.node.sleep(ctx, g.node.options.Tick/readyPollsPerTick); err != nil {
			return errors.Join(err, reason)
		}
	}
	return g.drive.StopError()
}
