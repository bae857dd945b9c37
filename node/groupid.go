package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
)

// The catalog does not list the groups of StartGroup, so it cannot keep their IDs apart from those of CreateGroup. The checks in
// this file prevent or report a second history under one ID.

// warnIfRemoved warns once if a group of StartGroup has the ID of a removed group. The group keeps running, because its data
// survives as long as the program starts it before group 1; see groupReconciler.sweep.
func (g *Group) warnIfRemoved() {
	if !g.drive.CreatedAtRuntime && g.node.reconciler.wanted.Load().Removed(g.id) {
		g.removedIDWarning.Do(func() {
			g.log.Warn("the group has the ID of a removed group: a restart deletes its data unless it starts before group 1; " +
				"copy its state to a group with an unused ID")
		})
	}
}

// checkUnusedByPeers returns ErrGroupExists if a peer runs a group through StartGroup. It leaves all other rejections to the
// catalog command: those of a created or removed ID, and that of a context whose leadership has ended.
func (n *Node) checkUnusedByPeers(ctx context.Context, first *Group, id uint64) error {
	isInCatalog := func() bool {
		c := cmp.Or(n.reconciler.wanted.Load(), new(apply.Catalog))
		_, exists := c.Group(id)
		return exists || c.Removed(id)
	}
	if isInCatalog() || first.drive.CheckTerm(first.strictTermOf(ctx)) != nil || !n.peerRunsGroup(id) {
		return nil
	}

	// The peer may have applied the group's creation before this node.
	if err := first.CatchUp(ctx); err != nil || isInCatalog() {
		return err
	}
	return fmt.Errorf("%w: another node runs it through StartGroup", ErrGroupExists)
}

// peerRunsGroup reports whether a connected peer runs a group. A replica that is starting or has failed counts too.
// A log alone does not: a repair of group 1 can lose the creation of a group, and CreateGroup then adopts the log.
//
// The peers are queried concurrently, so silent ones delay the result by only a few ticks.
func (n *Node) peerRunsGroup(id uint64) bool {
	var queries sync.WaitGroup
	var found atomic.Bool
	for _, peer := range n.transport.Peers() {
		queries.Go(func() {
			resp, err := n.control.query(id, peer, controlRequest{Op: opMembers})
			for i := 0; i < busyRetries && errors.Is(err, drive.ErrBusy) && n.sleep(n.ctx, n.options.Tick) == nil; i++ {
				resp, err = n.control.query(id, peer, controlRequest{Op: opMembers})
			}

			// control.serve responds with these errors only if it has the group. Without a code, the error is local.
			isStartingOrFailed := resp.Code != "" && drive.IsAny(err, drive.ErrNotLeader, ErrGroupFailed)
			if err == nil || isStartingOrFailed {
				found.Store(true)
			}
		})
	}
	queries.Wait()
	return found.Load()
}

// busyRetries is how often peerRunsGroup repeats a query. A program that creates many groups at once exceeds controlRequestsMax.
const busyRetries = 10
