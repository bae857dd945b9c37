package node

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// inviteTimeouts is how many election timeouts a change waits for the replica ID of a node that it adds.
const inviteTimeouts = 2

// invite finds out the replica IDs of the nodes that the change adds and that are not connected. The probe lets an empty node join
// this cluster and draw its ID. A node that does not respond is added under its member number, and later replaces that placeholder.
func (o *operation) invite(ctx context.Context) error {
	n := o.group.node
	connected := replicaid.Members(slices.Collect(maps.Keys(n.connected())))
	ctx, cancel := context.WithTimeout(ctx, inviteTimeouts*n.drive.ElectionTimeout())
	defer cancel()
	for _, m := range slices.Concat(o.asked.Add, o.asked.Learn) {
		if slices.Contains(connected, m.ID) {
			continue
		}
		if m.ID > replicaid.RandomMemberMax && slices.Contains(o.group.membership().Removed, m.ID) {
			if status, err := n.probe(ctx, m, false); err != nil || status.Cluster.UUID == "" {
				return fmt.Errorf("%w: node %d was removed, and an id above %d can be added again only while it runs on its former "+
					"data directory; give the node another id", ErrInvalidChange, m.ID, replicaid.RandomMemberMax)
			}
		}
		for {
			status, err := n.probe(ctx, m, true)
			if err == nil && n.drive.Identity().SameCluster(&status.Identity) {
				o.runs[m.ID] = status.ID
			}
			if err != nil || !status.IsEmpty || o.rest(ctx) != nil {
				break
			}
		}
	}
	return nil
}
