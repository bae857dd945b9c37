package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Situations in which a member's data directory is in use at different addresses.
const (
	MemberMoved     Situation = "member-moved"
	DirectoryCopied Situation = "directory-copied"
)

// addressMismatch describes a leaderless node whose peers expect it at another address.
type addressMismatch struct {
	peer      string // registered peer address; empty if there is no mismatch
	connected bool   // a node with the same data directory is connected at that address
}

// findAddressMismatch compares a leaderless node's addresses with those in its peers' membership. The admin address must differ
// too, because the registered peer address may belong to a proxy.
func findAddressMismatch(a *Response, responses []Response, group uint64) (e addressMismatch) {
	if g := a.Group(group); g == nil || g.Leader != 0 {
		return e
	}
	self := a.Status.Self
	for i := range responses {
		g := responses[i].Group(group)
		if g == nil || g.Leader == 0 {
			continue
		}
		known, _ := g.Membership.Find(self.ID)
		if known == nil || known.Incarnation != self.Incarnation || known.Peer == self.Peer || known.Admin == self.Admin {
			continue
		}
		e.peer = known.Peer
		if slices.ContainsFunc(responses[i].Status.Peers, func(p admin.Peer) bool {
			return p.ID == self.ID && p.Connected && p.Address != self.Peer
		}) {
			e.connected = true
			return e
		}
	}
	return e
}

// movedAdvice returns the advice for an address mismatch, or nil.
func (r *Row) movedAdvice(adminArg string) *Advice {
	switch {
	case r.addressMismatch.peer == "":
		return nil
	case r.addressMismatch.connected:
		return &Advice{Situation: DirectoryCopied, Text: fmt.Sprintf("The node at %s has the data directory of member %d, "+
			"but that member is still connected at %s. If this persists for more than 10 s, two nodes are running on copies of one "+
			"directory. Check which one has served as the member, then stop the duplicate and keep its directory. "+
			"Restart the real member if it is not serving.", r.Admin, r.ID, r.addressMismatch.peer)}
	}
	return &Advice{Situation: MemberMoved, Text: fmt.Sprintf("Member %d has new addresses, but its peers still dial %s. "+
		"If this persists and the member is using its own data directory (not an older copy), update its addresses:", r.ID, r.addressMismatch.peer),
		Command: "connect member readdress " + ShellQuote(r.Admin) + adminArg}
}

// isPeerConnected reports whether any responding member is connected to member id.
func isPeerConnected(id uint64, responses []Response) bool {
	return slices.ContainsFunc(responses, func(a Response) bool {
		return a.Status != nil && slices.ContainsFunc(a.Status.Peers, func(p admin.Peer) bool { return p.ID == id && p.Connected })
	})
}

// isPeerDisconnected reports whether some members dial a peer, and none is connected to it.
func isPeerDisconnected(id uint64, responses []Response) bool {
	isDialed := slices.ContainsFunc(responses, func(a Response) bool {
		return a.Status != nil && slices.ContainsFunc(a.Status.Peers, func(p admin.Peer) bool { return p.ID == id })
	})
	return isDialed && !isPeerConnected(id, responses)
}

// adminMovedAdvice covers a member that is connected to its peers but unreachable at its admin address. Only the operator knows
// the new address, so the command is part of the text.
func (r *Row) adminMovedAdvice(adminArg string) *Advice {
	return &Advice{Situation: MemberDown, Text: fmt.Sprintf("Member %d is connected to its peers, but does not respond at %s. "+
		"That is normal behind a tunnel or a load balancer. "+
		"If its cluster file has a different admin address, pass that address to connect member readdress HOST:PORT%s. "+
		"Otherwise check the network, or restart the member if it has just stopped. To wait until all members are ready:", r.ID, r.Admin, adminArg),
		Command: waitCommand + adminArg}
}
