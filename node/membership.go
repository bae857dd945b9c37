package node

import (
	"math/rand/v2"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// Membership is a group's configuration at one log index.
type Membership struct {
	// Version is the log index of the last membership change.
	Version  uint64   `json:"version"`
	Voters   []Member `json:"voters"`
	Learners []Member `json:"learners"`
	// Joint is set during joint consensus, when a commit requires quorums of both the old and the new voters.
	Joint bool `json:"joint"`
	// Leaving lists the old voters that will be removed when joint consensus ends.
	Leaving []Member `json:"leaving,omitempty"`
	// Removed lists the IDs of the most recently removed members. Old data may lack some removals.
	Removed []uint64 `json:"removed,omitempty"`
	// NewDisks lists the members that are rejoining after losing their log. They are still listed under their previous
	// role, but cannot be relied on to vote yet.
	NewDisks []uint64 `json:"new_disks,omitempty"`
}

// Member returns the voter or learner with the given ID.
func (m *Membership) Member(id uint64) (Member, bool) { return find(m.all(), id) }

func (m *Membership) has(id uint64) bool { return contains(m.all(), id) }

func (m *Membership) votes(id uint64) bool  { return contains(m.Voters, id) }
func (m *Membership) learns(id uint64) bool { return contains(m.Learners, id) }

// all returns every member once.
func (m *Membership) all() []Member { return slices.Concat(m.Voters, m.Learners, m.Leaving) }

func contains(list []Member, id uint64) bool {
	return slices.ContainsFunc(list, func(m Member) bool { return m.ID == id })
}

// String formats the member IDs for events and error messages.
func (m *Membership) String() string {
	return drive.FormatMembership(m.Version, idsOf(m.Voters), idsOf(m.Learners), idsOf(m.Leaving))
}

// Membership returns the membership as of this node's applied index. It is empty on a node that has not been added
// yet.
func (g *Group) Membership() Membership {
	m := g.membership()
	for _, list := range [][]Member{m.Voters, m.Learners, m.Leaving} {
		for i := range list {
			list[i] = g.node.registry.withDialedAddress(g.node.registry.present(list[i]))
		}
	}
	return m.public()
}

// HasRemovedReplica reports whether any member was ever removed from the group or has rejoined after a WAL reset.
// [Membership.Removed] does not record rejoins.
func (g *privateGroup) HasRemovedReplica() bool { return len(g.drive.Applier.Membership().Removed) > 0 }

// membership is Membership with replica IDs, which is the form that peers exchange.
func (g *Group) membership() Membership {
	d := g.drive.Applier.Membership()
	m := membershipOf(d, g.node.registry.fill)
	m.Removed = d.Removed
	return m
}

// membersWithoutAddress returns the members whose address is not in the membership.
func (g *Group) membersWithoutAddress() (list []uint64) {
	d := g.drive.Applier.Membership()
	for _, id := range drive.AllIDs(d.ConfState) {
		if m, _ := d.Member(id); m.Address == "" {
			list = append(list, id)
		}
	}
	return list
}

// Member looks up one member of [Group.Membership] without allocating.
func (g *Group) Member(id uint64) (Member, bool) {
	d := g.drive.Applier.Membership()
	s := d.ConfState
	for _, part := range [][]uint64{s.GetVoters(), s.GetVotersOutgoing(), s.GetLearners()} {
		if i := slices.IndexFunc(part, func(replica uint64) bool { return replicaid.Member(replica) == id }); i >= 0 {
			stored, _ := d.Member(part[i])
			m := g.node.registry.present(g.node.registry.fill(stored, part[i]))
			m = g.node.registry.withDialedAddress(m)
			m.ID = id
			return m, true
		}
	}
	return Member{}, false
}

// OnMembershipChange runs in the apply stage when the group begins, and after each change of the membership. It updates the
// peer registry and notifies removed members. same says that only incarnations have changed.
func (s groupEnvironment) OnMembershipChange(d *apply.Membership, same bool) {
	g := s.Group
	hadAddress := g.node.registry.hasOwnAddress(g.id)
	removed := g.node.registry.update(g.id, d)
	if hadAddress && !g.node.registry.hasOwnAddress(g.id) && g.drive.CaughtUp.Load() {
		g.node.addressUpdater.check(g)
	}
	g.divergence.Forget(removed)
	g.node.peerCommands.update()
	m := membershipOf(d, g.node.registry.fill)
	for _, id := range removed {
		g.node.control.notifyRemoved(g, id, m)
	}
	if !g.drive.Started.Load() || same {
		return // the group is beginning, or only an incarnation was registered
	}
	g.log.Info("membership changed", "membership", m.String())
	g.emit(Event{Kind: MembershipChanged, Index: m.Version, Detail: m.String()})
}

// notifyRemoved notifies a node of its removal. The notice may get lost: the node then finds out when the transport
// refuses it, or through askWhetherRemoved.
func (c *control) notifyRemoved(g *Group, id uint64, now Membership) {
	if id == c.node.id() {
		return
	}
	if err := c.send(id, g.id, drive.KindControl, 0, controlRequest{Op: opRemoved, Membership: &now}); err != nil {
		g.log.Debug("failed to notify removed node", "peer", id, "error", err)
	}
}

// askWhetherRemoved asks a random member of each group that has long had no leader whether this node was removed. A
// node can miss the entry that removes it, because the leader stops replicating to it.
func (s *membershipLoop) askWhetherRemoved() {
	left := askedAtOnce
	s.node.groups.each(func(g *Group) {
		others := g.drive.Removal.PeersToQuery(left > 0)
		if len(others) == 0 {
			return
		}
		left--
		to := others[rand.IntN(len(others))]
		if a, ok := g.membersAt(to); ok {
			g.drive.Removal.HandleMembershipReport(to, a.Membership.stored())
		}
	})
}

// initialMembers returns the voters that a new group begins with, according to the options.
func (o *Options) initialMembers() []uint64 {
	if o.Join {
		return nil
	}
	return idsOf(o.Members)
}

// hasConfiguredPeers reports whether the options name another node than this one.
func (o *Options) hasConfiguredPeers() bool {
	isOther := func(m Member) bool { return m.ID != o.ID }
	return slices.ContainsFunc(o.Members, isOther) || slices.ContainsFunc(o.Others, isOther)
}

// hasPeers reports whether there may be peers that can repair a damaged log: the options or a snapshot name another
// node. An added member is sent a snapshot that lists it, so a group that has grown from one voter has such a snapshot.
// The members in a state on disk are not known yet, so it counts as having peers; if it has none, its group refuses the
// damaged log when it begins.
func (n *Node) hasPeers() bool {
	if n.options.Join || n.options.hasConfiguredPeers() || n.directory.hasStates() {
		return true
	}
	for _, group := range n.snaps.Groups() {
		for _, m := range n.snaps.List(group) {
			if len(drive.AllIDs(m.ConfState)) > 1 {
				return true
			}
		}
	}
	return false
}

// roleHere names the role of this node in the group, for Status.
func (g *Group) roleHere() string {
	if g.drive.ParticipationError() != nil {
		return "absent"
	}
	role := drive.RoleName(raft.StateType(g.drive.Role.Load()))
	if role == "follower" && g.drive.Applier.Learner() {
		return "learner"
	}
	return role
}
