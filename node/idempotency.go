package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
)

// checkKeySupport returns an error if a write with an idempotency key could stop a member that runs an earlier release.
//
// Only the group's first key needs every member's announcement. After that, the log requires support anyway.
func (g *Group) checkKeySupport(ctx context.Context) error {
	if g.drive.IsRouter() || g.drive.Applier.HasUsedKeys() { // every release with shards supports keys
		return nil
	}
	// This replica may not have applied the first key, or the addition of a member.
	if err := g.CatchUp(ctx); err != nil {
		if OutcomeOf(err) == Unknown { // the barrier timed out, but the write was never proposed
			return ErrBehind
		}
		return err
	}
	if g.drive.Applier.HasUsedKeys() {
		return nil
	}
	missing := g.node.peerCommands.peersWithout(func(f features) bool { return f.IdempotencyKeys })
	if len(missing) > 0 {
		return fmt.Errorf("%w: start or upgrade node %d", idempotency.ErrUnsupported, slices.Min(missing))
	}
	return nil
}
