package node

import (
	"context"
	"slices"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// A created group bootstraps with the voters of group 1. It then gets group 1's learners in an
// ordinary membership change, so that a standby has every group. That change needs a quorum of the
// voters, but no response from a learner. The addresses stay in group 1, as the voters' do.

// addLearners makes one attempt to add the learners of group 1 that g has never had.
func (g *Group) addLearners(ctx context.Context, first *apply.Membership) error {
	own := g.drive.Applier.Membership()
	r := controlRequest{Op: opChange, Version: max(own.Version, 1)} // 0 would match any version
	for _, id := range first.ConfState.GetLearners() {
		// A member that has another replica in the group is rejoining, and adds itself.
		if len(drive.ReplicasOf(own.ConfState, id)) == 0 && !slices.Contains(own.Removed, id) {
			r.Steps = append(r.Steps, confChangeSingle{id, becomesLearner})
		}
	}
	if len(r.Steps) == 0 {
		return nil
	}

	err := g.WaitReady(ctx)
	if err == nil {
		_, _, err = g.askLeader(ctx, r)
	}
	return err
}

// addMissingLearners completes the creations that were interrupted before addLearners, in the
// groups that this node leads. It skips a group that is older than group 1's membership, because an
// operator may have added a learner to group 1 alone.
func (s *membershipLoop) addMissingLearners() {
	n := s.node
	if n.options.server.Shards.Count > 0 || !n.reconciler.caughtUp() {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.drive.ElectionTimeout())
	defer cancel()

	catalog := n.reconciler.wanted.Load() // first, so that the membership is at least as new
	first := n.Group(apply.FirstGroup).drive.Applier.Membership()
	n.groups.each(func(g *Group) {
		created, _ := catalog.Group(g.id)
		if g.drive.CreatedAtRuntime && created.Index > first.Version && g.IsLeader() {
			_ = g.addLearners(ctx, first) // the next round tries again
		}
	})
}
