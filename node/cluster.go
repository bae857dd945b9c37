package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Status returns this node's status for a handshake.
func (h handler) Status(peer uint64) []byte { return h.node.drive.Status(peer, false) }

// probe asks the node at a member's address for its status. isAdding lets an empty node join this cluster.
func (n *Node) probe(ctx context.Context, m Member, isAdding bool) (drive.NodeStatus, error) {
	received, err := n.transport.Probe(ctx, m.ID, m.Address, func() []byte { return n.drive.Status(m.ID, isAdding) })
	status := drive.DecodeStatus(received)
	status.Address = m.Address
	return status, err
}

// ClusterInfo identifies the history that a node's data belongs to.
type ClusterInfo struct {
	// UUID is empty until the node has bootstrapped or joined a cluster. Nodes with different UUIDs do not connect.
	UUID string
	// Created is the time of the bootstrap. It is zero if the UUID is derived from the cluster's name and generation, because the
	// cluster was restored, recovered, or bootstrapped by a release up to 0.3.
	Created time.Time
	// Conflict, unless empty, says why the node rejects its clients with [ErrRefused]: its options name a node of another cluster
	// with the same ClusterID, and this node may be in the wrong one.
	Conflict string
}

// Cluster returns which cluster this node is in.
func (n *Node) Cluster() ClusterInfo {
	own := n.drive.Identity()
	info := ClusterInfo{UUID: own.Cluster.UUID}
	if own.Created != 0 {
		info.Created = time.Unix(0, own.Created)
	}
	if n.drive.Retirement() == nil {
		info.Conflict = n.drive.Condition().Conflict
	}
	return info
}

// Generation returns the generation of the cluster that this node's data belongs to. It is "" until the cluster is restored from a
// backup or recovered without its quorum. Nodes of other generations are rejected.
func (n *Node) Generation() string { return string(n.drive.Identity().Cluster.Generation) }

// BeganApart returns the members at whose configured address this node has last found a node of another cluster with the same
// ClusterID and generation, each with the incarnation of that node.
//
// Deprecated: Compare the UUID of [Node.Cluster] between nodes.
func (n *Node) BeganApart() map[uint64]uint64 {
	found, members := map[uint64]uint64{}, replicaid.Members(n.registry.members())
	for _, s := range n.drive.Condition().Foreign {
		if member := replicaid.Member(s.ID); slices.Contains(members, member) && string(s.Cluster.Generation) == n.Generation() {
			found[member] = s.Incarnation
		}
	}
	return found
}

// whyNoLeader explains why this node may have no leader while other nodes have one. The text begins with a semicolon, to be appended
// to an error, and is "" if no reason is known.
func (n *Node) whyNoLeader() string {
	if ids := n.registry.refusing(); len(ids) > 0 {
		return fmt.Sprintf("; this node refuses others (%s), whose data directories are not those that it knows", formatMembers(ids))
	}
	own := n.drive.Identity().Cluster.Generation
	for _, s := range n.drive.Condition().Foreign {
		switch member, other := replicaid.Member(s.ID), s.Cluster.Generation; {
		case other > own:
			return fmt.Sprintf("; the cluster was restored or recovered without this node: its data is of generation %s, that of "+
				"node %d of %s", own, member, other)
		case other < own:
			return fmt.Sprintf("; the data of node %d is of generation %s, and that of this node of a later one, %s", member, other, own)
		default:
			return fmt.Sprintf("; %v", n.drive.CheckCluster(&s.Identity))
		}
	}
	return ""
}
