package usersync

import (
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// A voter that is down keeps its last vote, so that its failure reinstates no revoked secret. The
// vote lapses when this node's file changes, so that an operator can create a user without a quorum.

// voters returns the member IDs of the voters of group 1. A node with an empty directory receives
// the membership long after the first notices, and relies on the cluster file until then.
func voters(b *backend.Backend) (ids []uint64) {
	if g := b.Node.Group(backend.FirstGroup); g != nil {
		for _, voter := range g.Membership().Voters {
			ids = append(ids, voter.ID)
		}
	}
	if ids != nil {
		return ids
	}

	for _, m := range b.Config.Members {
		if !m.Join {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// votes returns the known votes of the voters other than self. own summarizes this node's file.
func (in *inputs) votes(self uint64, heard map[uint64]notice, own access.Summary) []access.Summary {
	byMember := map[uint64]access.Summary{}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if !in.current[id] {
			continue
		}

		n := heard[id]
		if n.Summary == nil { // a member of release 0.14, or one without [access]
			n.Summary = withoutRevoked(own, n.Changes)
		}
		byMember[id] = n.Summary
		for _, other := range n.Same {
			if byMember[other] == nil {
				byMember[other] = n.Summary
			}
		}
	}

	var votes []access.Summary
	for _, id := range in.voters {
		if vote := byMember[id]; vote != nil && id != self {
			votes = append(votes, vote)
		}
	}
	return votes
}

// relayedVoters returns the voters for which a peer's new notice counts. A peer forgets the votes of
// dead members when it restarts, so those that only it has reported remain until its file changes.
func (in *inputs) relayedVoters(before, now notice) []uint64 {
	for _, id := range before.Same {
		isOnlyRelayed := in.notices[id] == nil && !slices.Contains(now.Same, id)
		if isOnlyRelayed && before.Users == now.Users {
			now.Same = append(now.Same, id)
		}
	}
	return now.Same
}

// sameVoters returns notice.Same.
func (in *inputs) sameVoters(heard map[uint64]notice) []uint64 {
	return slices.DeleteFunc(slices.Clone(in.voters), func(id uint64) bool {
		return !in.current[id] || heard[id].Users != in.users
	})
}

// hasDifferentPeer reports whether a connected peer has another users file.
func (in *inputs) hasDifferentPeer(heard map[uint64]notice) bool {
	return slices.ContainsFunc(in.connected, func(id uint64) bool {
		return heard[id].Users != "" && heard[id].Users != in.users
	})
}

// hasHeardQuorum reports whether the node has the votes that it can expect after its start.
//
// Learners count, because they report the votes of the voters, and their shards may be available
// while group 1 is not. A node that appears to be alone may still be replaying the addition of its
// peers, so it waits until it is ready.
func (in *inputs) hasHeardQuorum() bool {
	heard, all := len(in.notices)+1, len(in.members)+1
	return in.isReady || heard > max(all/2, 1)
}
