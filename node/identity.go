package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// The first life of a member has the member's id, and so has a node that starts on an empty directory. To tell them
// apart, each life also has an incarnation: a random number that is drawn when its log is made. The leader of the
// lowest group registers each member's incarnation in the membership. AdmitPeer refuses a node with another
// incarnation, and that node continues as a later life.
//
// An added voter is registered by the entry that gives it its vote. A first member is registered as soon as it runs
// the group. Until then only the questions that a node with an empty log asks its peers can show that it has lost a
// directory (package drive, founding.go), and only its origin that it has begun another cluster (origin.go).

// refusals records which peers refuse this node, and why.
type refusals struct {
	mu struct {
		sync.Mutex
		texts   map[uint64]refusal // by peers that know this member with another directory
		removed map[uint64]string  // by peers that have applied the removal of this node
	}
}

// refusal is the reason of a peer that knows this member with another data directory.
type refusal struct {
	text  string
	dials bool // the peer also dials this node, so this machine is the member that it knows: see namesake.go
}

// PeerRefused is called by the transport each time a peer refuses a connection.
func (h handler) PeerRefused(peer uint64, removed bool, text string) {
	n := h.node
	if removed {
		n.refusals.addRemoved(peer, text)
		n.groups.each(func(g *Group) { g.drive.HearRefusal(peer, text) })
		return
	}
	if r := n.refusalBy(peer, text); n.refusals.add(peer, r) {
		n.log.Error("this node is refused", "by", peer, "reason", r.text)
		n.emit(Event{Kind: PeerRefused, Peer: peer, Detail: "this node is refused: " + r.text})
	}
}

// AdmitPeer decides during the handshake whether a peer may connect.
func (h handler) AdmitPeer(peer, incarnation uint64, _ string) error {
	return h.node.registry.admit(peer, incarnation)
}

func (r *refusals) add(peer uint64, why refusal) (news bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.texts == nil {
		r.mu.texts = map[uint64]refusal{}
	}
	news = !slices.Contains(slices.Collect(maps.Values(r.mu.texts)), why)
	r.mu.texts[peer] = why
	return news
}

func (r *refusals) addRemoved(peer uint64, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.removed == nil {
		r.mu.removed = map[uint64]string{}
	}
	r.mu.removed[peer] = text
}

// saysRemoved reports whether a peer refuses this node because it has applied this node's removal.
func (r *refusals) saysRemoved(peer uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.removed[peer] != ""
}

// peers returns the peers that refuse this node, for either reason.
func (r *refusals) peers() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(r.mu.removed)), maps.Keys(r.mu.texts))
}

// clear forgets the refusals of the previous life.
func (r *refusals) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.texts, r.mu.removed = nil, nil
}

// lifted notes that a peer has accepted this node after all.
func (r *refusals) lifted(peer uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.texts, peer)
	delete(r.mu.removed, peer)
}

// byStranger returns the reason of some peer for which isStranger is true, or "".
func (r *refusals) byStranger(isStranger func(id uint64) bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for peer, why := range r.mu.texts {
		if isStranger(peer) {
			return why.text
		}
	}
	for peer, text := range r.mu.removed {
		if isStranger(peer) {
			return text
		}
	}
	return ""
}

// best returns a refusal for another data directory, preferably from a peer that dials this node. Its text is "" if
// there is none.
func (r *refusals) best() (why refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, why = range r.mu.texts {
		if why.dials {
			break
		}
	}
	return why
}

// apart explains why this node may have no leader while other nodes have one. The text begins with a semicolon, to be
// appended to an error, and is "" if no reason is known.
func (n *Node) apart() string {
	if ids := n.registry.refusing(); len(ids) > 0 {
		return fmt.Sprintf("; this node refuses others (%s), whose data directories are not those that it knows", listed(ids))
	}
	if ids := slices.Sorted(maps.Keys(n.foreignMembers())); len(ids) > 0 {
		return fmt.Sprintf("; others (%s) began with other first members than this node: compare the cluster files, and see "+
			"\"A member that began a cluster of its own\" in docs/incidents.md", listed(ids))
	}
	return n.generations.difference(*n.generation.Load())
}
