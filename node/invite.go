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
		if o.cannotRejoin(ctx, m) {
			return fmt.Errorf("%w: node %d has lost its log, and a member with an ID above %d cannot rejoin; replace it with a "+
				"node that has a different ID", ErrInvalidChange, m.ID, replicaid.RandomMemberMax)
		}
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

// cannotRejoin reports whether m is a member that runs without its registered log, and whose ID is too large for a new replica ID.
// Adding it would change nothing, and its peers would keep rejecting it.
func (o *operation) cannotRejoin(ctx context.Context, m Member) bool {
	n := o.group.node
	registered, _ := o.group.Member(m.ID)
	if m.ID <= replicaid.RandomMemberMax || m.ID == n.options.ID || registered.Incarnation == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, inviteTimeouts*n.drive.ElectionTimeout())
	defer cancel()
	status, err := n.probe(ctx, m, false)
	if err != nil {
		return false
	}
	return status.IsRetired || status.Incarnation != registered.Incarnation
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
