package transport

import (
	"errors"
	"maps"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// A member that has lost its log comes back at its address under a new id (package lifeid). Until the others know that id they dial
// the old one, and are refused. Both sides of such a refusal learn of each other. Lives of one member do not talk to
// each other.

// self is who this node is to its peers.
type self struct{ id, incarnation uint64 }

// BeginLife has this node go on as another life of its member. Both sides of every connection introduce themselves again.
func (t *Transport) BeginLife(id, incarnation uint64) {
	t.self.Store(&self{id, incarnation})
	for peer := range maps.Keys(*t.peers.Load()) {
		t.Reconnect(peer)
	}
}

// ForgetPeer closes the connections to a peer and dials it no more. Unlike after RemovePeer it is welcome if it dials this node.
func (t *Transport) ForgetPeer(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked(id)
}

func (t *Transport) forgetLocked(id uint64) {
	delete(t.mu.learned, id)
	p := (*t.peers.Load())[id]
	if p == nil {
		return
	}
	peers := maps.Clone(*t.peers.Load())
	delete(peers, id)
	t.peers.Store(&peers)
	p.remove()
}

// meet takes the hello of a peer that has dialled another life of this node's member, and returns that peer if it is welcome.
func (t *Transport) meet(h hello) *peer {
	if h.node == 0 || h.address == "" || t.admit(h.node, h.incarnation, h.address) != nil {
		return nil
	}
	p, _, _ := t.learn(h)
	if l, ok := t.options.Handler.(LifeHandler); ok && p != nil {
		l.PeerSeeks(h.node, h.incarnation, h.target)
	}
	return p
}

// isOtherLife reports whether a dial has reached another life of the peer's member, which is dialled from now on. A later life that
// was only learned is forgotten then: a node that keeps losing its disk must leave nothing behind.
func (t *Transport) isOtherLife(p *peer, address string, err error) bool {
	r, ok := errors.AsType[*refusedError](err)
	if !ok || r.reason != wrongNode || !lifeid.Same(r.node, p.id) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.learned[p.id] && lifeid.IsLater(p.id) && (*t.peers.Load())[p.id] == p {
		t.forgetLocked(p.id)
	}
	t.learnLocked(hello{node: r.node, address: address})
	return true
}
