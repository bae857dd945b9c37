package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/raft/apply"
)

// ShardCatalog returns this node's possibly stale copy of the catalog. It is never nil.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (n *Node) ShardCatalog() *apply.Catalog { return n.drive.Catalog() }

// Decommission sets or clears the mark that makes the planner move all shard replicas off a member. It returns [ErrInvalidChange] if
// too few nodes would remain. Removing the member from group 1 clears the mark.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (n *Node) Decommission(ctx context.Context, member uint64, on bool) error {
	if n.options.Shards.Count == 0 {
		return fmt.Errorf("%w: the cluster is not sharded", ErrInvalidChange)
	}
	first, err := n.firstGroup()
	if err != nil {
		return err
	}
	err = first.changeCatalog(ctx, apply.Decommission(member, on))
	if errors.Is(err, apply.ErrTooFewNodes) {
		return fmt.Errorf("%w: %w (replicas = %d); add a member first", ErrInvalidChange, err, n.options.Shards.Replicas)
	}
	return err
}
