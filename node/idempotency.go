package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
)

// checkKeySupport returns an error if a write with an idempotency key could stop a member that runs an earlier release.
//
// Only the group's first key needs every member. After that, the log requires support anyway, so keyed writes stay available
// while a member is down.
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
	announced, missing := g.node.peerCommands.peerFeatures()
	for member, f := range announced {
		if !f.IdempotencyKeys {
			missing = append(missing, member)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: start or upgrade node %d", idempotency.ErrUnsupported, slices.Min(missing))
	}
	return nil
}
