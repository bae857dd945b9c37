package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// The id of a first life is the member's number, which an empty directory has too. So a life also has an incarnation: the number
// drawn when its log was made. The lowest group's leader registers in the membership which incarnation each member has, and
// AdmitPeer refuses a node that comes with another one: that node goes on as a later life. A voter that was added is registered in
// the entry that gives it its vote. One of the first members is registered as soon as it takes entries; until then, what cannot be
// known here is left to the newcomer's questions (package drive, founding.go).

// refusals are the peers that do not take this node, and why.
type refusals struct {
	mu struct {
		sync.Mutex
		texts map[uint64]refusal // of those that know this node with another directory
		gone  map[uint64]string  // of those that have seen this node leave
	}
}

// refusal is why a peer that knows this node with another directory does not take it.
type refusal struct {
	text  string
	dials bool // the peer dials this node, so this is the machine that it means: see namesake.go
}

// PeerRefused is called by the transport at every attempt to connect.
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

// AdmitPeer judges a peer before anything is exchanged with it.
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
	if r.mu.gone == nil {
		r.mu.gone = map[uint64]string{}
	}
	r.mu.gone[peer] = text
}

// saysRemoved reports whether a peer refuses this node because it has seen it leave.
func (r *refusals) saysRemoved(peer uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.gone[peer] != ""
}

// peers returns those that refuse this node, for whatever reason.
func (r *refusals) peers() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(r.mu.gone)), maps.Keys(r.mu.texts))
}

// clear forgets what was said of the life before.
func (r *refusals) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.texts, r.mu.gone = nil, nil
}

// lifted notes that a peer has taken this node after all.
func (r *refusals) lifted(peer uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.texts, peer)
	delete(r.mu.gone, peer)
}

// byStranger returns the reason of a refusal by a node that is a stranger, "" when there is none.
func (r *refusals) byStranger(isStranger func(id uint64) bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for peer, why := range r.mu.texts {
		if isStranger(peer) {
			return why.text
		}
	}
	for peer, text := range r.mu.gone {
		if isStranger(peer) {
			return text
		}
	}
	return ""
}

// best returns one of the refusals, if possible that of a peer that dials this node. Its text is "" when there is none.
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

// apart says, after a semicolon, why this node may have no leader while others have one, "" when it knows of no reason.
func (n *Node) apart() string {
	if ids := n.registry.refusing(); len(ids) > 0 {
		return fmt.Sprintf("; this node refuses others (%s), whose data directories are not those that it knows: if they were restored "+
			"again, stop all nodes, put their directories aside, and restore each with the same, new --attempt", listed(ids))
	}
	return n.lives.besides(*n.generation.Load())
}
