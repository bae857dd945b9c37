package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// A copy of a node's data directory has the id and the incarnation of the original. If it runs at another address, its
// hello looks like that of a node that has moved. The difference is that the original is still connected.
//
// So a hello from a new address is refused while a connection from the previous address is open. If the node has really
// moved, that connection ends within hungTimeout. If it stays open for longer, there are two nodes. Both sides remember
// that until they restart, so that the copy does not take the place of the original while the original is down. A hello
// from the address that SetPeer has given is never refused for this reason.

const (
	// copyProvenAfter is how long the connection of the original has to outlast the first hello of a copy.
	copyProvenAfter = hungTimeout + 2*pingInterval
	// copyPauseMax is the longest pause between two hellos of one copy. It may try another address in between.
	copyPauseMax = dialTimeout + 4*backoffMax
)

// suspect is a node that has sent hellos with the identity of a peer, while that peer was connected from another address.
type suspect struct {
	address     string
	first, last time.Time // of its hellos
}

func (s *suspect) isCopy() bool { return s.last.Sub(s.first) > copyProvenAfter }

// checkCopy refuses the hello of a node that is, or may be, a copy of a peer.
func (t *Transport) checkCopy(h hello) (refusalReason, string) {
	p := (*t.peers.Load())[h.node]
	if p == nil {
		return accepted, ""
	}
	original := t.connectedElsewhere(h)
	p.mu.Lock()
	defer p.mu.Unlock()
	s, now, member := &p.mu.suspect, time.Now(), lifeid.Member(h.node)
	switch {
	case h.address == p.mu.configured:
		return accepted, ""
	case s.address == h.address && s.isCopy():
	case original == "":
		return accepted, ""
	case s.address == h.address && now.Sub(s.last) <= copyPauseMax:
		s.last = now
	default:
		*s = suspect{address: h.address, first: now, last: now}
	}
	if !s.isCopy() {
		return maybeCopy, fmt.Sprintf("member %d is still connected from %s; it is admitted at %s when that connection has ended",
			member, original, h.address)
	}
	return provenCopy, fmt.Sprintf("the node at %s runs on a copy of the data directory of member %d, while that member runs too: "+
		"stop the copy, and remove the address of node %d (%s) from its cluster file", h.address, member, t.options.NodeID,
		t.options.Address)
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
