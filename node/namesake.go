package node

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/transport"
)

// Namesakes are two clusters with the same id.
//
// Their nodes exchange no entries (origin.go), but they meet when a cluster file is copied, or when nodes that began
// separately get a common file. This node notices that in two ways.
//
// First, a peer refuses this node because it knows this member's id with another data directory. If the peer also dials
// this node, then this machine is that member and has lost its directory. Otherwise this node may belong to another
// cluster, and must neither advise replacing the member nor send its clients there. Addresses are not compared: a name
// may lead to different machines in different networks, and a machine may have several names.
//
// Second, a node that the options name turns out to be in another cluster. Both clusters log that. Unless this node's
// cluster is the one that its options describe (isDescribed), this node stops serving until it is restarted. Only the
// answers of nodes that its own options name count, so a mistake in the options of another node stops nothing here.

// MeetsNamesake reports whether this node does not serve because its options name a node that is, or may be, of another cluster
// with the same id. [Group.Ready] then returns ErrRefused with the details.
func (n *Node) MeetsNamesake() bool {
	if n.drive.Namesake.Load() != nil {
		return true
	}
	r, g := n.refusals.best(), n.registry.lowest()
	return r.text != "" && !r.dials && (g == nil || g.leader() == 0)
}

// peer returns what the transport knows of a peer.
func (n *Node) peer(id uint64) transport.PeerStats {
	for _, p := range n.transport.Stats() {
		if p.ID == id {
			return p
		}
	}
	return transport.PeerStats{}
}

// refusalBy interprets the refusal of a peer that knows this member with another data directory. text is the peer's
// reason.
func (n *Node) refusalBy(peer uint64, text string) refusal {
	p := n.peer(peer)
	if p.DialledBy != 0 && p.DialledBy == p.RefusedBy {
		return refusal{text: text, dials: true}
	}
	self := n.options.ID
	return refusal{text: fmt.Sprintf("node %d at %s is in a cluster %q that knows member %d with another data directory, and has "+
		"not dialled this node: that is another cluster with the same id, or member %d has moved without its data",
		lifeid.Member(peer), p.Address, n.options.ClusterID, self, self)}
}

// findNamesakes asks the nodes that the options name, and that this cluster has never had, whether they are in another
// cluster.
func (s *membershipLoop) findNamesakes() {
	n, g := s.node, s.node.registry.lowest()
	if g == nil || n.drive.Namesake.Load() != nil || g.leader() == 0 || !g.drive.CaughtUp.Load() || g.drive.NodeRemoved() {
		return
	}
	own := g.Membership()
	for _, m := range slices.Concat(n.options.Members, n.options.Others) {
		if !own.has(n.options.ID) || own.knows(m.ID) {
			continue
		}
		why := g.namesakeAt(m, &own)
		switch {
		case why == "":
		case !g.isDescribed(&own):
			why = fmt.Sprintf("there are two clusters named %q: this node is in one with the voters %s, and %s",
				n.options.ClusterID, listed(idsOf(own.Voters)), why)
			n.log.Error("this node serves no more", "reason", why)
			n.emit(Event{Kind: PeerRefused, Peer: m.ID, Detail: why})
			n.drive.Namesake.Store(&why)
			return
		case s.namesakes[m.ID] != why:
			s.namesakes[m.ID] = why
			n.log.Warn("the cluster file names a node of another cluster with the same id", "peer", m.ID, "reason", why)
		}
	}
}

// namesakeAt returns the evidence that m, which the options name and own does not have, is in another cluster, or "".
func (g *Group) namesakeAt(m Member, own *Membership) string {
	n := g.node
	p := n.peer(m.ID)
	if p.Address != m.Address {
		return ""
	}
	if n.refusals.byStranger(func(id uint64) bool { return id == m.ID }) != "" {
		return fmt.Sprintf("node %d at %s is in one that has, or had, another node %d", m.ID, m.Address, n.options.ID)
	}
	if !p.Connected {
		return ""
	}
	a, ok := g.membersAt(m.ID)
	// Without a leader the peer may be a former member that has missed its removal.
	if !ok || !a.Now.has(m.ID) || a.Now.has(n.id()) || a.Leader == 0 && !own.neverGrew() {
		return ""
	}
	return fmt.Sprintf("node %d at %s is in one with the voters %s", m.ID, m.Address, listed(idsOf(a.Now.Voters)))
}

// membersAt asks a peer for the members that it knows, and waits a few ticks for the answer.
func (g *Group) membersAt(peer uint64) (a controlAnswer, ok bool) {
	a, err := g.node.control.askSoon(g.id, peer, controlRequest{Ask: askMembers})
	return a, err == nil && a.Now != nil
}

// isDescribed reports whether this node's cluster is the one that the options describe: most of their first members are, or
// were, in it. A node that was to join is in the right cluster if a change has added it, which puts its address into the membership.
func (g *Group) isDescribed(m *Membership) bool {
	o := &g.node.options
	if o.Join && !slices.Contains(g.unplaced(), g.node.id()) {
		return true
	}
	in := 0
	for _, first := range o.Members {
		if m.knows(first.ID) {
			in++
		}
	}
	return in > len(o.Members)/2
}

// knows reports whether a node is a member, or is remembered as a former one.
func (m *Membership) knows(id uint64) bool { return m.has(id) || slices.Contains(m.Removed, id) }

// neverGrew reports whether the cluster began with one member and never had another. Incarnations are registered only
// once there are two members, so an incarnation reveals former members that Removed no longer lists.
func (m *Membership) neverGrew() bool {
	all := m.all()
	return len(all) == 1 && all[0].Incarnation == 0 && len(m.Removed) == 0
}
