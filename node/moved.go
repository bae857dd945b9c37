package node

import (
	"cmp"
	"net"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// Members that start at new addresses
//
// The options of a node are right about the node itself, and may be out of date about the others. So a node compares
// its own entry with the membership, and believes the other entries only if it has moved itself:
//
//   - It has not moved. The membership counts, so stale options undo nothing.
//   - It has moved, and the options agree with the membership about another member. The node looks for each peer at
//     both addresses, and stores its own new addresses once a member has reached it there.
//   - It has moved, and so has every member that the options name: the cluster is renumbered. The node uses only the
//     addresses in the options, and stores all of them in one entry. The directories may be copies whose originals
//     still run, so it never dials a previous address and never tells one to a client. For the same reason that entry
//     clears the addresses of members that the options do not name; they dial this node, and store their own.
//
// A node stores addresses once in each group and run, and again only if its own were cleared, so options that disagree
// cannot take turns.

// placesElsewhere reports whether the options have other addresses for a member than the stored ones. A first member
// has no stored peer address, so the client and admin addresses from its registration are compared. If one of these is
// unchanged and on the host of the peer address, the member only has a new port for the other.
func (o *Options) placesElsewhere(stored apply.Member) bool {
	named := o.configuredMember(stored.ID)
	differs := func(a, b string) bool { return a != "" && b != "" && a != b }
	if stored.Address != "" {
		return differs(stored.Address, named.Address) && isDialable(named.Address)
	}
	stays := func(a, b string) bool { return a != "" && a == b && hostOf(a) == hostOf(named.Address) }
	return (differs(stored.Client, named.Client) || differs(stored.Admin, named.Admin)) &&
		!stays(stored.Client, named.Client) && !stays(stored.Admin, named.Admin)
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// isDialable reports whether an address is more than an instruction for a listener, such as ":7101" or "localhost:0".
func isDialable(address string) bool {
	host, port, err := net.SplitHostPort(address)
	return err != nil || host != "" && port != "0" && !net.ParseIP(host).IsUnspecified()
}

// resolvePort replaces port 0 in this node's address with the listener's port, and returns the address.
func (o *Options) resolvePort(listener net.Listener) string {
	self := &o.Members[slices.Index(idsOf(o.Members), o.ID)]
	if host, port, _ := net.SplitHostPort(self.Address); port == "0" {
		if _, port, err := net.SplitHostPort(listener.Addr().String()); err == nil {
			self.Address = net.JoinHostPort(host, port)
		}
	}
	return self.Address
}

// hasMoved reports whether this node, with the replica ID self, runs at other addresses than a membership has for it.
func (o *Options) hasMoved(self uint64, d *apply.Membership) bool {
	stored, ok := d.Member(self)
	return ok && o.placesElsewhere(stored)
}

// isRenumbered reports whether the options name other members, and place all of them and this node elsewhere than a
// membership does. First members that are not registered yet do not count: a node that replays its log passes through
// such memberships.
func (o *Options) isRenumbered(self uint64, d *apply.Membership) bool {
	isAnyNamed := false
	for _, m := range d.Members {
		if m == (apply.Member{ID: m.ID}) || o.configuredMember(m.ID).Address == "" {
			continue
		}
		if !o.placesElsewhere(m) {
			return false
		}
		isAnyNamed = isAnyNamed || m.ID != self
	}
	return isAnyNamed && drive.IsMember(d.ConfState, self)
}

// relocated returns a stored member with the addresses of the options, which are empty if these do not name it. A first
// member stays without a peer address, so that each node keeps using its own options.
func (o *Options) relocated(stored apply.Member) Member {
	m := o.configuredMember(stored.ID)
	m.ID, m.Incarnation = stored.ID, stored.Incarnation
	if stored.Address == "" {
		m.Address = ""
	}
	return m
}

// ownUpdate returns this node as a membership should have it, and whether that has to be stored.
func (o *Options) ownUpdate(self uint64, d *apply.Membership) (Member, bool) {
	stored, ok := d.Member(self)
	own := o.relocated(stored)
	if ok && stored.Incarnation != 0 && !hasAddress(stored) && own.Client+own.Admin != "" { // without these two, every first member looks cleared
		own.Address = o.configuredMember(own.ID).Address
		return own, isDialable(own.Address)
	}
	own.Client, own.Admin = cmp.Or(own.Client, stored.Client), cmp.Or(own.Admin, stored.Admin)
	return own, o.hasMoved(self, d)
}

func hasAddress(m apply.Member) bool { return m.Address+m.Client+m.Admin != "" }

// addressUpdater stores the new addresses of this node in its groups.
type addressUpdater struct {
	node   *Node
	groups *queue[*Group] // that have other addresses for this node; bounded by the calls of check
}

func newAddressUpdater(n *Node) *addressUpdater {
	return &addressUpdater{node: n, groups: newQueue[*Group]()}
}

// check is called when a group has caught up, and when another node has cleared the addresses of this one. Any other later
// change is the caller's intention: the node may be about to move there.
func (m *addressUpdater) check(g *Group) {
	if m.node.drive.IsShard(g.id) {
		return // shards use the addresses in group 1
	}
	if _, differs := m.node.options.ownUpdate(m.node.id(), g.drive.Applier.Membership()); differs {
		m.groups.put(g)
	}
}

func (m *addressUpdater) run() {
	for m.node.awaitWakeup(nil, m.groups.wake) {
		for groups := m.groups.take(); len(groups) > 0; groups = m.groups.take() {
			m.round(groups)
			if m.node.sleep(m.node.ctx, m.node.drive.ElectionTimeout()/2) != nil {
				return
			}
		}
	}
}

// round makes one attempt in each group, and keeps the groups that need another.
func (m *addressUpdater) round(groups []*Group) {
	n, isReached := m.node, m.isReached()
	var attempts errgroup.Group
	attempts.SetLimit(groupRequestsMax)
	for _, g := range groups {
		attempts.Go(func() error {
			if n.Group(g.id) == g && !g.drive.Removal.NodeRemoved() && !m.store(g, isReached) {
				m.groups.put(g)
			}
			return nil
		})
	}
	_ = attempts.Wait()
}

// store asks the leader of a group to store the new addresses, and reports whether nothing is left to do.
func (m *addressUpdater) store(g *Group, isReached bool) (done bool) {
	n, d := m.node, g.drive.Applier.Membership()
	own, differs := n.options.ownUpdate(n.id(), d)
	if !differs {
		return true
	}
	members := m.renumbering(d)
	if members == nil {
		if own.Address != "" && len(drive.AllIDs(d.ConfState)) > 1 && !isReached {
			return false
		}
		members = []Member{own}
	}
	r := controlRequest{Op: opChange, Version: d.Version, Members: members, Steps: []confChangeSingle{{own.ID, becomesUpdated}}}
	if _, _, err := g.askLeader(n.ctx, r); err != nil {
		g.log.Debug("failed to update member addresses; will retry", "error", err)
		return false
	}
	g.log.Info("updated member addresses", "members", formatMembers(idsOf(members)))
	return true
}

// renumbering returns the members with their new addresses if the cluster is renumbered, else nil. A peer that is
// connected at its stored address shows that the options are merely out of date.
func (m *addressUpdater) renumbering(d *apply.Membership) (members []Member) {
	n := m.node
	if !n.options.isRenumbered(n.id(), d) {
		return nil
	}
	for _, stored := range d.Members {
		to := n.options.relocated(stored)
		lowest := n.registry.present(n.registry.fill(apply.Member{}, stored.ID))
		if stored.ID != n.id() && lowest.Address != n.options.configuredMember(stored.ID).Address {
			continue // the lowest group contradicts the options
		}
		if p := n.peer(stored.ID); p.Connected && stored.Address != "" && p.Address != to.Address {
			if p.Address == stored.Address {
				return nil
			}
			to = Member{ID: to.ID, Incarnation: to.Incarnation} // the options are wrong about it, so it stores its own
		}
		members = append(members, to)
	}
	return members
}

// isReached reports whether another member is connected to this node at the address in its options. If all members
// reach it at the stored address, that is a relay or another name for this machine, and stays.
func (m *addressUpdater) isReached() bool {
	n, g := m.node, m.node.registry.lowest()
	return g != nil && slices.ContainsFunc(n.transport.Peers(), func(peer uint64) bool {
		a, ok := g.membersAt(peer)
		return ok && a.DialedAddress == n.options.configuredMember(n.options.ID).Address
	})
}

// dialedAddress returns the address at which a peer is connected, or "".
func (n *Node) dialedAddress(peer uint64) string {
	if p := n.peer(peer); p.Connected {
		return p.Address
	}
	return ""
}
