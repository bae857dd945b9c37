package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// A copy of a node's data directory has the id and the incarnation of the original. If it runs at another address, its
// hello looks like that of a node that has moved. The difference is that the original is still connected.
//
// So a hello from a new address is refused while a connection from the previous address is open. If the node has really
// moved, nothing more arrives on that connection, and it ends within hungTimeout. If frames keep arriving, there are two
// nodes. The refused one then stops dialling until it restarts, so that it does not take the place of the original while
// the original is down. The refusing node draws no lasting conclusion: the original may move to that address next. A hello
// from the address that SetPeer has given is never refused for this reason.

const (
	// copyProvenAfter is how long frames of the original have to arrive after the first hello of a copy.
	copyProvenAfter = hungTimeout + 2*pingInterval
	// copyPauseMax is the longest pause between two hellos of one copy. It may try another address in between.
	copyPauseMax = dialTimeout + 4*backoffMax
)

// suspect is a node that has sent hellos with the identity of a peer, while that peer was connected from another address.
type suspect struct {
	address     string
	first, last time.Time // of its hellos; one counts only if a frame of the peer has arrived since the previous one
	frames      uint64    // peer.receivedFrames at last
}

// checkCopy refuses the hello of a node that is, or may be, a copy of a peer.
func (t *Transport) checkCopy(h hello) (refusalReason, string) {
	p, original := (*t.peers.Load())[h.node], t.connectedElsewhere(h)
	if p == nil || original == "" {
		return accepted, ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s, now, frames, member := &p.mu.suspect, time.Now(), p.receivedFrames.Load(), replicaid.Member(h.node)
	switch {
	case h.address == p.mu.configured:
		return accepted, ""
	case s.address != h.address || now.Sub(s.last) > copyPauseMax:
		*s = suspect{address: h.address, first: now, last: now, frames: frames}
	case frames != s.frames:
		s.last, s.frames = now, frames
	}
	if s.last.Sub(s.first) <= copyProvenAfter {
		return maybeCopy, fmt.Sprintf("member %d is still connected from %s; its new address %s will be accepted after that connection closes",
			member, original, h.address)
	}
	return provenCopy, fmt.Sprintf("the nodes at %s and %s run on copies of the same data directory (member %d): stop "+
		"the duplicate; the node at %[2]s will not reconnect until it restarts", original, h.address, member)
}

// connectedElsewhere returns the address of a connected node that has the identity in h and another address, or "".
func (t *Transport) connectedElsewhere(h hello) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for lane := range uint8(laneCount) {
		in := t.mu.inbound[inboundKey{peer: h.node, lane: lane}]
		if in != nil && in.hello.incarnation == h.incarnation && in.hello.address != h.address {
			return in.hello.address
		}
	}
	return ""
}

// barIfCopy stops dialling a peer's address if the node there has refused this node as a copy.
func (p *peer) barIfCopy(address string, err error) {
	if r, ok := errors.AsType[*refusedError](err); ok && r.reason == provenCopy {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.barred, p.mu.barredWhy = address, err
	}
}

// barredAt returns the refusal after which an address is no longer dialled, or nil.
func (p *peer) barredAt(address string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if address != p.mu.barred {
		return nil
	}
	return p.mu.barredWhy
}
