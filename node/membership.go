package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Membership is the members of a group, as of one entry of its log.
type Membership struct {
	Version  uint64   `json:"version"` // index of the last entry that changed it
	Voters   []Member `json:"voters"`
	Learners []Member `json:"learners"`
	// Joint says that the group is in a joint configuration: a commit needs a quorum of Voters and a quorum of the
	// previous voters.
	Joint   bool     `json:"joint"`
	Leaving []Member `json:"leaving,omitempty"` // previous voters, removed when the joint configuration is left
	// Removed has the ids of former members. Only the most recent ones are kept, and members that were removed under a
	// leader of a release without this list are missing.
	Removed []uint64 `json:"removed,omitempty"`
	// NewDisks has the members that have lost their log and are catching up with a new one. Such a member keeps its role
	// in the lists above, but the group cannot count on its vote yet.
	NewDisks []uint64 `json:"new_disks,omitempty"`

	unplaced []uint64 // controlResponse.Unplaced, for planAddresses
}

// Member returns the member with an id, whatever its role.
func (m *Membership) Member(id uint64) (Member, bool) {
	for _, list := range [][]Member{m.Voters, m.Learners, m.Leaving} {
		if i := slices.IndexFunc(list, func(x Member) bool { return x.ID == id }); i >= 0 {
			return list[i], true
		}
	}
	return Member{}, false
}

func (m *Membership) has(id uint64) bool {
	_, ok := m.Member(id)
	return ok
}

func (m *Membership) votes(id uint64) bool  { return contains(m.Voters, id) }
func (m *Membership) learns(id uint64) bool { return contains(m.Learners, id) }

// all returns every member once.
func (m *Membership) all() []Member { return slices.Concat(m.Voters, m.Learners, m.Leaving) }

func contains(list []Member, id uint64) bool {
	return slices.ContainsFunc(list, func(m Member) bool { return m.ID == id })
}

// String lists the ids, as events and errors show them.
func (m *Membership) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "version %d", m.Version)
	for _, part := range []struct {
		name string
		list []Member
	}{{"voters", m.Voters}, {"learners", m.Learners}, {"leaving", m.Leaving}} {
		if len(part.list) == 0 {
			continue
		}
		fmt.Fprintf(&b, ", %s", part.name)
		for _, id := range slices.Sorted(slices.Values(replicaid.Members(idsOf(part.list)))) {
			fmt.Fprintf(&b, " %d", id)
		}
	}
	return b.String()
}

// Membership returns the members as of the last entry applied on this node; a node that waits to be
// added knows of none.
func (g *Group) Membership() Membership {
	m := g.membership()
	for _, list := range [][]Member{m.Voters, m.Learners, m.Leaving} {
		for i := range list {
			list[i] = g.node.registry.present(list[i])
		}
	}
	return m.public()
}

// HasRemovedReplica reports whether a member was ever removed from the group, or has rejoined after a WAL reset. Unlike
// Membership.Removed it covers the second case.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (g *Group) HasRemovedReplica() bool { return len(g.drive.Applier.Membership().Removed) > 0 }

// membership is Membership with replica IDs, which is the form that peers exchange.
func (g *Group) membership() Membership {
	d := g.drive.Applier.Membership()
	m := g.node.registry.membership(d)
	m.Removed = d.Removed
	return m
}

// membersWithoutAddress returns the members whose address is not in the membership.
func (g *Group) membersWithoutAddress() (list []uint64) {
	d := g.drive.Applier.Membership()
	for _, id := range drive.AllIDs(d.State) {
		if m, _ := d.Member(id); m.Address == "" {
			list = append(list, id)
		}
	}
	return list
}

// Member returns one member as Membership would list it, without allocating.
func (g *Group) Member(id uint64) (Member, bool) {
	d := g.drive.Applier.Membership()
	s := d.State
	for _, part := range [][]uint64{s.GetVoters(), s.GetVotersOutgoing(), s.GetLearners()} {
		if i := slices.IndexFunc(part, func(replica uint64) bool { return replicaid.Member(replica) == id }); i >= 0 {
			stored, _ := d.Member(part[i])
			m := g.node.registry.present(g.node.registry.fill(stored, part[i]))
			m.ID = id
			return m, true
		}
	}
	return Member{}, false
}

// followMembers runs in the apply stage when the group begins, and after each change of the membership. It updates the
// peer registry and notifies removed members. same says that only incarnations have changed.
func (g *Group) followMembers(d *apply.Membership, same bool) {
	hadAddress := g.node.registry.hasOwnAddress(g.id)
	removed := g.node.registry.update(g.id, d)
	if hadAddress && !g.node.registry.hasOwnAddress(g.id) && g.drive.CaughtUp.Load() {
		g.node.addressUpdater.check(g)
	}
	g.divergence.Forget(removed)
	g.node.programs.update()
	m := g.node.registry.membership(d)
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
	if err := c.send(id, g.id, kindControl, 0, controlRequest{Op: opRemoved, Membership: &now}); err != nil {
		g.log.Debug("removed node not told", "peer", id, "error", err)
	}
}

// askWhetherRemoved asks a random member of each group that has long had no leader whether this node was removed. A
// node can miss the entry that removes it, because the leader stops replicating to it.
func (s *membershipLoop) askWhetherRemoved() {
	left := askedAtOnce
	s.node.groups.each(func(g *Group) {
		others := g.drive.PeersToQueryForRemoval(left > 0)
		if len(others) == 0 {
			return
		}
		left--
		to := others[rand.IntN(len(others))]
		if a, ok := g.membersAt(to); ok {
			g.handleMembershipReport(to, a.Membership)
		}
	})
}

// handleMembershipReport takes the membership that a peer has reported, and notes it if it shows that this node was removed: see
// drive.Group.HandleMembershipReport.
func (g *Group) handleMembershipReport(from uint64, now *Membership) {
	self := g.node.id()
	if now == nil || !g.drive.HandleMembershipReport(from, now.Version, now.has(self)) {
		return
	}
	g.log.Info("a peer tells that this node is no member", "from", from)
	g.learnRemoval(fmt.Sprintf("node %d is no member any more: %s", g.node.options.ID, now), now)
}

// learnRemoval notes that this node was removed. now is the membership without it as a peer has reported it, or nil.
func (g *Group) learnRemoval(how string, now *Membership) {
	removal := drive.Removal{How: how}
	if now != nil {
		if before := g.reportedMembers.Load(); before != nil && before.Version > now.Version {
			now = before // this peer lags
		}
		g.reportedMembers.Store(now)
		removal.Told, removal.Version = true, now.Version
	}
	g.drive.LearnRemoval(removal)
}

// initialMembers returns the voters that a new group begins with, according to the options.
func (n *Node) initialMembers() []uint64 {
	if n.options.Join {
		return nil
	}
	return idsOf(n.options.Members)
}

// hasConfiguredPeers reports whether the options name another node than this one.
func (n *Node) hasConfiguredPeers() bool {
	isOther := func(m Member) bool { return m.ID != n.options.ID }
	return slices.ContainsFunc(n.options.Members, isOther) || slices.ContainsFunc(n.options.Others, isOther)
}

// hasPeers reports whether there may be peers that can repair a damaged log: the options or a snapshot name another
// node. An added member is sent a snapshot that lists it, so a group that has grown from one voter has such a snapshot.
// The members in a state on disk are not known yet, so it counts as having peers; if it has none, its group refuses the
// damaged log when it begins.
func (n *Node) hasPeers() bool {
	if n.options.Join || n.hasConfiguredPeers() || n.hasStates() {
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
	if role == "follower" && g.drive.Learner() {
		return "learner"
	}
	return role
}
