package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The situations of a node that has the data directory of a member, and runs at other addresses.
const (
	MemberMoved     Situation = "member-moved"
	DirectoryCopied Situation = "directory-copied"
)

// elsewhere is where the members that have a leader expect a member that has none.
type elsewhere struct {
	peer      string // "" = where it is
	connected bool   // a node with its data directory answers there
}

// expectedElsewhere compares the addresses of a node that has no leader with what the other members know. The admin address has to
// differ too: the peer address alone may be that of a relay.
func expectedElsewhere(a *Answer, answers []Answer, group uint64) (e elsewhere) {
	if g := a.Group(group); g == nil || g.Leader != 0 {
		return e
	}
	self := a.Status.Self
	for i := range answers {
		g := answers[i].Group(group)
		if g == nil || g.Leader == 0 {
			continue
		}
		known, _ := g.Membership.Find(self.ID)
		if known == nil || known.Incarnation != self.Incarnation || known.Peer == self.Peer || known.Admin == self.Admin {
			continue
		}
		e.peer = known.Peer
		if slices.ContainsFunc(answers[i].Status.Peers, func(p admin.Peer) bool {
			return p.ID == self.ID && p.Connected && p.Address != self.Peer
		}) {
			e.connected = true
			return e
		}
	}
	return e
}

// movedAdvice says what to do about a node that the members expect elsewhere; nil if they do not.
func (r *Row) movedAdvice(ask string) *Advice {
	switch {
	case r.elsewhere.peer == "":
		return nil
	case r.elsewhere.connected:
		return &Advice{Situation: DirectoryCopied, Text: fmt.Sprintf("The node at %s has the data directory of member %d, "+
			"but that member is still connected at %s. If this persists for more than 10 s, two nodes are running on copies of one "+
			"directory: stop the duplicate, and restart the real member if it is not serving.", r.Admin, r.ID, r.elsewhere.peer)}
	}
	return &Advice{Situation: MemberMoved, Text: fmt.Sprintf("Member %d has new addresses, but its peers still dial %s. "+
		"If this persists and the member is using its own data directory (not an older copy), update its addresses:", r.ID, r.elsewhere.peer),
		Command: "connect member readdress " + Word(r.Admin) + ask}
}

// isPeerConnected reports whether any member that responds has a connection to a member.
func isPeerConnected(id uint64, answers []Answer) bool {
	return slices.ContainsFunc(answers, func(a Answer) bool {
		return a.Status != nil && slices.ContainsFunc(a.Status.Peers, func(p admin.Peer) bool { return p.ID == id && p.Connected })
	})
}

// adminMovedAdvice is for a member that its peers reach, but that is not at its admin address. Only the operator knows the
// new address, so the command is part of the text.
func (r *Row) adminMovedAdvice(ask string) *Advice {
	return &Advice{Situation: MemberDown, Text: fmt.Sprintf("Member %d is connected to its peers, but does not respond at %s. "+
		"If its cluster file has a different admin address, pass that address to connect member readdress HOST:PORT%s. "+
		"Otherwise check the network, or restart the member if it has just stopped. To wait until all members are ready:", r.ID, r.Admin, ask),
		Command: waitCommand + ask}
}
