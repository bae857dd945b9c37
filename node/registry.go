package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// registry has the members of all groups of this node. It keeps the transport's peers up to date, and decides for
// AdmitPeer.
//
// A member's address comes from the membership of the lowest group. The first members have no address there until a
// change stores one; until then this node's options count, or else the member's own handshake. A peer that has applied
// more of the lowest group may report newer addresses. moved.go says when the options count for more.
type registry struct {
	node *Node
	// known has the members of the lowest group by id. It is read without the mutex.
	known atomic.Pointer[map[uint64]apply.Member]
	// renumbered is Node.isRenumbered for the lowest group: only the addresses in the options count.
	renumbered atomic.Bool
	mu         struct {
		sync.Mutex
		moved  bool                         // Node.hasMoved for the lowest group
		lowest uint64                       // group; 0 = none yet
		groups map[uint64]*apply.Membership // of every group that has begun
		placed map[uint64]bool              // members whose address the transport has from here
		counts map[uint64]int               // how many groups have the member
		// removedUntil has the members that no group has any more, each with the time until which its connections stay open
		// so that messages on their way still arrive. An id stays here until a group has it again, or has another life of its
		// member.
		removedUntil map[uint64]time.Time
		refused      map[uint64]uint64 // incarnation that was refused last, by id
		// toGreet has the removed members that the options name, without this node: see greetRemoved.
		toGreet map[uint64]bool
		// heard has the addresses that a peer has reported, by id, as of version heardVersion of the lowest group. They count
		// until that version is applied here.
		heard        map[uint64]string
		heardVersion uint64
	}
}

func newRegistry(n *Node) *registry {
	r := &registry{node: n}
	r.known.Store(&map[uint64]apply.Member{})
	r.mu.groups = map[uint64]*apply.Membership{}
	r.mu.placed = map[uint64]bool{}
	r.mu.counts = map[uint64]int{}
	r.mu.removedUntil = map[uint64]time.Time{}
	r.mu.refused = map[uint64]uint64{}
	r.mu.toGreet = map[uint64]bool{}
	return r
}

// update takes the new membership of a group, and returns the ids that were removed from it. It calls the transport
// with the mutex held, so that the transport sees memberships in their order. None of these calls blocks.
func (r *registry) update(group uint64, d *apply.Membership) (removed []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.lowest == 0 || group < r.mu.lowest {
		r.setLowestLocked(group)
	}
	removed = r.replaceLocked(group, d)
	for _, m := range d.Members {
		// Like learnLocked, for an incarnation that only this group has. The peer may have been admitted before the group began.
		if group != r.mu.lowest && m.Incarnation != 0 && (*r.known.Load())[m.ID].Incarnation == 0 &&
			r.node.peer(m.ID).Incarnation != m.Incarnation {
			r.node.transport.Reconnect(m.ID)
		}
	}
	if group == r.mu.lowest {
		r.learnLocked(d)
		if d.Version >= r.mu.heardVersion {
			r.mu.heard = nil
		}
	}
	r.placeLocked(d)
	return removed
}

// setLowestLocked makes another group the lowest one. Versions of different groups cannot be compared, so heard is
// dropped.
func (r *registry) setLowestLocked(group uint64) {
	r.mu.lowest, r.mu.heard, r.mu.heardVersion = group, nil, 0
}

// placeLocked gives the transport the addresses of the members in d.
func (r *registry) placeLocked(d *apply.Membership) {
	if self := r.node.id(); lifeid.IsLater(self) && !drive.IsMember(d.State, self) {
		return // d is from the previous life: with its old addresses this life might never find the leader
	}
	for _, id := range drive.AllIDs(d.State) {
		r.placeMemberLocked(d, id)
		if first := lifeid.Member(id); r.mu.counts[first] == 0 && r.mu.removedUntil[first].IsZero() {
			r.node.transport.ForgetPeer(first) // the first life is a peer only because the options name it
		}
	}
}

// placeMemberLocked tells the transport where to dial a member of d.
func (r *registry) placeMemberLocked(d *apply.Membership, id uint64) {
	m, _ := d.Member(id)
	t, named := r.node.transport, r.node.options.named(id).Address
	known, isKnown := (*r.known.Load())[id]
	stored := cmp.Or(r.mu.heard[id], known.Address)
	if !isKnown || named != "" { // else a renumbering may have cleared the address, so far only in the lowest group
		stored = cmp.Or(stored, m.Address)
	}
	address, search := cmp.Or(stored, named), ""
	isRenumbered := r.renumbered.Load() || !isKnown && r.node.isRenumbered(d) // the lowest group may not have replayed its log yet
	if address != named && (r.mu.moved || isRenumbered) {
		search = named
	}
	if isRenumbered {
		address = named
	}
	if address == "" {
		if r.mu.placed[id] && (isKnown || isRenumbered) {
			t.ForgetPeer(id) // its previous address no longer counts
			delete(r.mu.placed, id)
		}
		t.Readmit(id) // it may have been removed from another group before this one began
		return
	}
	r.mu.placed[id] = true
	t.SetPeer(id, address)
	t.SetFallback(id, r.fallback(id, address))
	t.SetSearch(id, search)
}

// fallback returns the address to try if another node answers at a member's address. That is the address in the
// options. If the options have no different one and the member's address is now this node's, the two may have swapped,
// so it is this node's stored address.
func (r *registry) fallback(id uint64, address string) string {
	o := &r.node.options
	named := o.named(id).Address
	if (named == "" || named == address) && address == o.named(o.ID).Address && !r.renumbered.Load() {
		return (*r.known.Load())[r.node.drive.ID()].Address
	}
	return named
}

// hear takes the addresses that a peer has reported. They count if their version is newer than the one applied here,
// because a peer reports only what is committed.
func (r *registry) hear(from, group, version uint64, members []Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.mu.groups[group]
	if d == nil || group != r.mu.lowest || version <= max(d.Version, r.mu.heardVersion) ||
		!drive.IsMember(d.State, from) {
		return
	}
	r.mu.heard, r.mu.heardVersion = map[uint64]string{}, version
	for _, m := range members {
		r.mu.heard[m.ID] = m.Address
	}
	r.node.log.Info("a peer tells where the members are", "from", from, "version", version)
	r.placeLocked(d)
}

// replaceLocked replaces the membership of a group, with nil for none, and returns the ids that were removed from it.
func (r *registry) replaceLocked(group uint64, d *apply.Membership) (removed []uint64) {
	var before, after []uint64
	if old := r.mu.groups[group]; old != nil {
		before = drive.AllIDs(old.State)
	}
	delete(r.mu.groups, group)
	if d != nil {
		after = drive.AllIDs(d.State)
		r.mu.groups[group] = d
	}
	for _, id := range after {
		delete(r.mu.removedUntil, id)
		maps.DeleteFunc(r.mu.toGreet, func(life uint64, _ bool) bool { return lifeid.Same(life, id) })
		if !slices.Contains(before, id) {
			r.mu.counts[id]++
		}
	}
	for _, id := range before {
		if slices.Contains(after, id) {
			continue
		}
		removed = append(removed, id)
		if r.mu.counts[id]--; r.mu.counts[id] == 0 {
			delete(r.mu.counts, id)
			delete(r.mu.placed, id)
			r.mu.removedUntil[id] = time.Now().Add(r.node.drive.ElectionTimeout())
		}
	}
	return removed
}

// learnLocked takes the members of the lowest group. A peer that was admitted before its incarnation was registered,
// and has another one, is reconnected so that admit judges it again.
func (r *registry) learnLocked(d *apply.Membership) {
	before, known := *r.known.Load(), map[uint64]apply.Member{}
	for _, m := range d.Members {
		known[m.ID] = m
	}
	r.known.Store(&known)
	r.mu.moved = r.node.hasMoved(d)
	r.renumbered.Store(r.node.isRenumbered(d))
	for _, s := range r.node.transport.Stats() {
		m := known[s.ID]
		news := m.Incarnation != 0 && m.Incarnation != before[s.ID].Incarnation
		if news && m.Incarnation != s.Incarnation {
			r.node.transport.Reconnect(s.ID)
		}
	}
}

// members returns the other nodes that are members of any group.
func (r *registry) members() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]uint64, 0, len(r.mu.counts))
	for id := range r.mu.counts {
		if !lifeid.Same(id, r.node.options.ID) {
			list = append(list, id)
		}
	}
	return list
}

// hasOwnAddress reports whether the membership of a group has any address of this node.
func (r *registry) hasOwnAddress(group uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.mu.groups[group]
	if d == nil {
		return false
	}
	self, _ := d.Member(r.node.id())
	return hasAddress(self)
}

// hasOtherLife reports whether a group has another life of the same member.
func (r *registry) hasOtherLife(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hasOtherLifeLocked(id)
}

func (r *registry) hasOtherLifeLocked(id uint64) bool {
	for other := range r.mu.counts {
		if other != id && lifeid.Same(other, id) {
			return true
		}
	}
	return false
}

// isReplaced reports whether the groups have a later life in the place of a first one.
func (r *registry) isReplaced(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !lifeid.IsLater(id) && r.mu.counts[id] == 0 && r.hasOtherLifeLocked(id)
}

// forget drops a group that has stopped, or could not start. Its members remain peers.
func (r *registry) forget(group uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range r.replaceLocked(group, nil) {
		delete(r.mu.removedUntil, id)
	}
	if group != r.mu.lowest {
		return
	}
	lowest := uint64(0)
	for id := range r.mu.groups {
		if lowest == 0 || id < lowest {
			lowest = id
		}
	}
	r.setLowestLocked(lowest)
	if d := r.mu.groups[r.mu.lowest]; d != nil {
		r.learnLocked(d)
	}
}

// sweep closes the connections of removed members. From then on the transport refuses them, which tells them of their
// removal. They are admitted again while this node may have missed that they were added back.
func (r *registry) sweep() {
	mayRefuse := r.node.drive.MayRefuse()
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, until := range r.mu.removedUntil {
		switch isReplaced := r.hasOtherLifeLocked(id); {
		case !isReplaced && !mayRefuse(id):
			r.node.transport.Readmit(id)
		case !time.Now().After(until):
		case isReplaced: // a replica that was replaced in every group never returns
			r.node.transport.RemovePeer(id)
			delete(r.mu.removedUntil, id)
		default:
			r.node.transport.RemovePeer(id)
			if !lifeid.Same(id, r.node.options.ID) && r.node.options.named(id).Address != "" {
				r.mu.toGreet[id] = true
			}
		}
	}
}

// greetRemoved sends a handshake to the removed members that the options name. Such a node may have been reinstalled
// with an old cluster file that names no present member, so it has no way to learn of its removal. After the greeting
// it dials this node, and is refused.
func (r *registry) greetRemoved() {
	r.mu.Lock()
	removed := slices.Collect(maps.Keys(r.mu.toGreet))
	r.mu.Unlock()
	for _, id := range removed {
		if err := r.node.transport.Knock(r.node.ctx, id, r.node.options.named(id).Address); err != nil {
			r.node.log.Debug("node that has left not reached", "peer", id, "err", err)
		}
	}
}

// lowest returns the lowest group that has begun, nil when there is none.
func (r *registry) lowest() *Group {
	r.mu.Lock()
	id := r.mu.lowest
	r.mu.Unlock()
	return r.node.Group(id)
}

// registered returns a life as stored in the lowest group that knows its incarnation, or the zero Member.
func (r *registry) registered(id uint64) apply.Member {
	if m := (*r.known.Load())[id]; m.Incarnation != 0 {
		return m
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, group := range slices.Sorted(maps.Keys(r.mu.groups)) {
		if m, _ := r.mu.groups[group].Member(id); m.Incarnation != 0 {
			return m
		}
	}
	return apply.Member{}
}

// admit refuses a node that has a known id and another data directory than the registered one. The group may still rely
// on acknowledgements and votes of the lost directory, which the new one does not remember.
func (r *registry) admit(peer, incarnation uint64) error {
	m, member := r.registered(peer), lifeid.Member(peer)
	if (m.Incarnation == 0 || m.Incarnation == incarnation) && !r.isReplaced(peer) {
		return nil
	}
	err := fmt.Errorf("the data directory of node %d is not the one that the cluster knows: that one was lost, and its promises with "+
		"it, or this one is a copy's; a node with an empty directory takes the member's place by itself", member)
	if member > lifeid.RenewableMax {
		err = fmt.Errorf("the data directory of node %d is not the one that the cluster knows, and its id is too high to "+
			"rejoin by itself", member)
	}
	if p := r.node.peer(peer); p.Connected && p.Incarnation == m.Incarnation {
		err = fmt.Errorf("member %d runs at %s, and a second node (incarnation %x, not %x) has its id: if that one is of another "+
			"cluster, correct the addresses in its cluster file and give its cluster an id of its own", member, p.Address, incarnation,
			m.Incarnation)
	}
	r.mu.Lock()
	news := r.mu.refused[peer] != incarnation
	r.mu.refused[peer] = incarnation
	r.mu.Unlock()
	if news {
		r.node.emit(Event{Kind: PeerRefused, Peer: peer, Detail: err.Error()})
	}
	return err
}

// refusing returns the ids that this node refuses, leaving out members of which another life is connected.
func (r *registry) refusing() (ids []uint64) {
	connected := lifeid.Members(r.node.transport.Peers())
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.mu.refused)) {
		known := (*r.known.Load())[id].Incarnation
		if known != 0 && known != r.mu.refused[id] && !slices.Contains(connected, lifeid.Member(id)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// fill completes a member from the lowest group, and then from the options.
func (r *registry) fill(m apply.Member, id uint64) Member {
	known, own := (*r.known.Load())[id], r.node.options.named(id)
	if m.Address == "" && known.Address == "" {
		// The options say where this member is, so they count for all its addresses. The stored ones are a copy of the options
		// of the leader that registered it, for nodes whose own options lack it.
		m.Client, m.Admin = cmp.Or(own.Client, m.Client), cmp.Or(own.Admin, m.Admin)
	}
	return Member{
		ID:          id,
		Address:     cmp.Or(m.Address, known.Address, own.Address),
		Client:      cmp.Or(m.Client, known.Client, own.Client),
		Admin:       cmp.Or(m.Admin, known.Admin, own.Admin),
		Incarnation: cmp.Or(m.Incarnation, known.Incarnation),
	}
}

// present returns a completed member as callers of this package see it: while a renumbering is not stored yet, with the
// addresses of the options.
func (r *registry) present(m Member) Member {
	if !r.renumbered.Load() {
		return m
	}
	named := r.node.options.named(m.ID)
	named.ID, named.Incarnation = m.ID, m.Incarnation
	return named
}

// membership converts the stored membership of a group, with each member completed by fill.
func (r *registry) membership(d *apply.Membership) Membership {
	list := func(of []uint64, without ...[]uint64) []Member {
		members := []Member{}
		for _, id := range slices.Sorted(slices.Values(of)) {
			if slices.ContainsFunc(without, func(l []uint64) bool { return slices.Contains(l, id) }) {
				continue
			}
			m, _ := d.Member(id)
			members = append(members, r.fill(m, id))
		}
		return members
	}
	s := d.State
	m := Membership{Version: d.Version, Voters: list(s.GetVoters()),
		Learners: list(s.GetLearners()), Joint: len(s.GetVotersOutgoing()) > 0}
	if m.Joint {
		m.Leaving = list(s.GetVotersOutgoing(), s.GetVoters())
	}
	return m
}
