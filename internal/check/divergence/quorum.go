package divergence

import "github.com/connectraft/connect/internal/engine/raft/drive"

// A replica is outvoted if a quorum of voters contradicts it, and agrees among itself. It learns the first from its own comparisons,
// and the second from Checksums.Agreed. If a write is nondeterministic, all replicas differ, and none is outvoted.
//
// Each member of that quorum agrees with a quorum, so no quorum contradicts it. A quorum of voters therefore always serves.
//
// A restart of a peer discards its comparison. An outvoted replica counts such missing results against itself, or it would serve
// during every rolling restart. Its own restart ends the verdict.

// judgeLocked decides whether the local replica is outvoted.
func (g *Group) judgeLocked() {
	members, wasOutvoted := g.drive.Applier.Membership().ConfState, g.drive.IsOutvoted()
	if !wasOutvoted {
		g.outvotedAt = g.drive.Applier.Applied()
	}

	contradicts := func(peer uint64) bool {
		c := g.comparisonLocked(peer)
		isPending := wasOutvoted && peer != c.pair.self && !c.covers(g.outvotedAt)
		return c.contradictedAt != 0 || isPending
	}
	agrees := func(peer, other uint64) bool {
		c := g.comparisonLocked(peer)
		index, isKnown := c.peerAgreed[other]
		if wasOutvoted {
			return !isKnown || index != 0
		}
		return index >= c.contradictedAt
	}

	g.drive.SetOutvoted(drive.IsQuorum(members, func(peer uint64) bool {
		return contradicts(peer) && drive.IsQuorum(members, func(other uint64) bool {
			return other == peer || contradicts(other) && agrees(peer, other)
		})
	}))
}

// quorumRunsThisBinaryLocked reports whether a quorum of voters is known to have the local Checksums.Build.
func (g *Group) quorumRunsThisBinaryLocked() bool {
	return drive.IsQuorum(g.drive.Applier.Membership().ConfState, func(id uint64) bool {
		c := g.comparisonLocked(id)
		hasSameBinary := c.comparedUpTo != 0 && !c.otherBinary
		return id == c.pair.self || hasSameBinary
	})
}

// agreed returns the value for Checksums.Agreed.
func (g *Group) agreed() map[uint64]uint64 {
	indexes := map[uint64]uint64{}
	g.eachComparable(func(peer uint64, c comparison) {
		if c.diverged() {
			indexes[peer] = 0
		} else if index := c.coveredUpTo(); index != 0 {
			indexes[peer] = index
		}
	})
	return indexes
}
