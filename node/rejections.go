package node

import (
	"maps"
	"slices"
	"sync"
)

// rejections records which peers of this cluster refuse this node, and why; see peerfilter.Filter.
type rejections struct {
	mu sync.Mutex
	by map[uint64]refusal
}

type refusal struct {
	text      string
	isRemoved bool // the peer has applied this node's removal; otherwise it has registered another incarnation
}

// PeerRefused is called by the transport each time a peer refuses a connection.
func (h handler) PeerRefused(peer uint64, removed bool, text string) {
	n := h.node
	isNew := n.rejections.add(peer, refusal{text, removed})
	if removed {
		n.groups.each(func(g *Group) { g.drive.Removal.HandleRejection(peer, text) })
	} else if isNew {
		n.log.Error("peer rejected this node", "by", peer, "reason", text)
		n.events.emit(Event{Kind: PeerRefused, Peer: peer, Detail: "peer rejected this node: " + text})
	}
}

// AdmitPeer decides during the handshake whether a peer may connect.
func (h handler) AdmitPeer(peer, incarnation uint64, _ string) error {
	return h.node.registry.admit(peer, incarnation)
}

// add records a refusal, and reports whether no peer has given that reason before.
func (r *rejections) add(peer uint64, why refusal) (isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = map[uint64]refusal{}
	}
	isNew = !slices.Contains(slices.Collect(maps.Values(r.by)), why)
	r.by[peer] = why
	return isNew
}

// saysRemoved reports whether a peer refuses this node because it has applied this node's removal.
func (r *rejections) saysRemoved(peer uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.by[peer].isRemoved
}

// clear forgets the refusals of the previous replica.
func (r *rejections) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.by)
}

// lifted records that a peer has accepted this node after all.
func (r *rejections) lifted(peer uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.by, peer)
}

// ofIncarnation returns the reason of some peer that has registered another incarnation, or "".
func (r *rejections) ofIncarnation() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, why := range r.by {
		if !why.isRemoved {
			return why.text
		}
	}
	return ""
}
