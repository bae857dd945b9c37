// Package peerfilter decides which peers of the same cluster may connect. Its inputs are the groups' memberships and the node's ticks,
// and it changes nothing but a [PeerList]. Raft's safety does not depend on refusing removed members: it counts only the votes and
// acknowledgements of members.
package peerfilter

import (
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// Filter tracks the memberships of all groups. It is not safe for concurrent use.
//
// Shards count only for incarnations. Group 1 lists every node, and the membership of a replica that awaits eviction can be arbitrarily old.
type Filter struct {
	options *drive.Options
	ticks   func() int64
	groups  map[uint64]*apply.Membership
	counts  map[uint64]int // by replica: the number of groups that list it
	// removedAt has the replicas that no group lists any more, with the tick of their removal.
	removedAt map[uint64]int64
	// Lowest is the lowest group that has a membership, or 0. Its leader registers the incarnations.
	Lowest uint64
}

// New returns a Filter without groups.
func New(o *drive.Options, ticks func() int64) *Filter {
	return &Filter{options: o, ticks: ticks, groups: map[uint64]*apply.Membership{}, counts: map[uint64]int{}, removedAt: map[uint64]int64{}}
}

// Update takes the new membership of a group, and returns the replicas that it no longer lists.
func (a *Filter) Update(group uint64, d *apply.Membership) (removed []uint64) {
	var before []uint64
	if old := a.groups[group]; old != nil {
		before = drive.AllIDs(old.ConfState)
	}
	a.groups[group] = d
	if a.options.IsShard(group) {
		return slices.DeleteFunc(before, func(id uint64) bool { return drive.IsMember(d.ConfState, id) })
	}
	if a.Lowest == 0 || group < a.Lowest {
		a.Lowest = group
	}
	for _, id := range drive.AllIDs(d.ConfState) {
		a.counts[id]++
		delete(a.removedAt, id)
	}
	for _, id := range before {
		if !drive.IsMember(d.ConfState, id) {
			removed = append(removed, id)
		}
		a.counts[id]--
		if a.counts[id] == 0 {
			delete(a.counts, id)
			a.removedAt[id] = a.ticks()
		}
	}
	return removed
}

// Forget drops a group that has stopped. Its members do not count as removed.
func (a *Filter) Forget(group uint64) {
	if a.options.IsShard(group) {
		delete(a.groups, group)
		return
	}
	for _, id := range a.Update(group, &apply.Membership{}) {
		delete(a.removedAt, id)
	}
	delete(a.groups, group)
	if group != a.Lowest {
		return
	}
	a.Lowest = 0
	for id := range a.groups {
		if a.Lowest == 0 || id < a.Lowest {
			a.Lowest = id
		}
	}
}

// Membership returns that of a group, or nil.
func (a *Filter) Membership(group uint64) *apply.Membership { return a.groups[group] }

// Peers returns the replicas of other members that any group lists, in order.
func (a *Filter) Peers() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a.counts)), func(id uint64) bool { return replicaid.Same(id, a.options.Member) })
}

// Knows reports whether a group lists a replica, or has removed it.
func (a *Filter) Knows(id uint64) bool {
	_, isRemoved := a.removedAt[id]
	return isRemoved || a.counts[id] > 0
}

// Incarnation returns the registered incarnation of a replica, or 0. A peer with that ID and another incarnation must be refused: the
// group may rely on votes and acknowledgements that the peer does not remember. That can happen only under a derived UUID, or to a
// member whose number is too high for random IDs.
func (a *Filter) Incarnation(id uint64) (incarnation uint64) {
	var from uint64
	for group, d := range a.groups {
		if m, _ := d.Member(id); m.Incarnation != 0 && (incarnation == 0 || group < from) {
			incarnation, from = m.Incarnation, group
		}
	}
	return incarnation
}

// Admits reports whether a peer has the incarnation that is registered for its ID, if there is one.
func (a *Filter) Admits(id, incarnation uint64) bool {
	registered := a.Incarnation(id)
	return registered == 0 || registered == incarnation
}

// PeerList is the part of a transport that Sweep changes.
type PeerList interface {
	// RemovePeer disconnects a peer and refuses it, which tells it of its removal. Readmit ends the refusal.
	RemovePeer(id uint64)
	Readmit(id uint64)
	// ForgetPeer disconnects a peer and stops dialling it.
	ForgetPeer(id uint64)
}

// Sweep disconnects the replicas that were removed an election timeout ago, so that messages on their way have arrived. mayRefuse
// is a result of drive.Node.MayReject.
func (a *Filter) Sweep(peers PeerList, mayRefuse func(peer uint64) bool) {
	for _, id := range slices.Sorted(maps.Keys(a.removedAt)) {
		isReplaced := slices.Contains(replicaid.Members(slices.Sorted(maps.Keys(a.counts))), replicaid.Member(id))
		switch {
		case !isReplaced && !mayRefuse(id):
			peers.Readmit(id)
		case a.ticks()-a.removedAt[id] < int64(a.options.ElectionTicks):
		case isReplaced: // if it comes back, it has to find out from its peers whether any group still needs it
			peers.ForgetPeer(id)
			peers.Readmit(id)
			delete(a.removedAt, id)
		default:
			peers.RemovePeer(id)
		}
	}
}
