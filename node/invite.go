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

// invite finds out the replica IDs of the nodes that the change adds and that are not connected. A node that does not respond is added
// under its member ID, and later replaces that placeholder.
func (o *operation) invite(ctx context.Context, members []Member) error {
	connected := replicaid.Members(slices.Collect(maps.Keys(o.group.node.connected())))
	for _, m := range members {
		if slices.Contains(connected, m.ID) {
			continue
		}
		wouldReuseID := m.ID > replicaid.RandomMemberMax && slices.Contains(o.group.membership().Removed, m.ID)
		if id := o.replicaAt(ctx, m, !wouldReuseID); id != 0 {
			o.changer.Replicas[m.ID] = id
		} else if wouldReuseID {
			return fmt.Errorf("%w: node %d was removed, and a node with an ID above %d can be added again only while running "+
				"with its previous data directory; give the node a different ID", ErrInvalidChange, m.ID, replicaid.RandomMemberMax)
		}
	}
	return nil
}

// replicaAt returns the ID of this cluster's replica at a member's address, or 0. If mayJoin is set, an empty node there joins this
// cluster and draws its ID.
func (o *operation) replicaAt(ctx context.Context, m Member, mayJoin bool) uint64 {
	n := o.group.node
	ctx, cancel := context.WithTimeout(ctx, inviteTimeouts*n.drive.ElectionTimeout())
	defer cancel()
	for {
		status, err := n.probe(ctx, m, mayJoin)
		if err == nil && n.drive.AdvertisedIdentity().SameCluster(&status.Identity) {
			return status.ID
		}
		if err != nil || status.Cluster.UUID != "" || n.sleep(ctx, n.options.Tick) != nil {
			return 0
		}
	}
}
