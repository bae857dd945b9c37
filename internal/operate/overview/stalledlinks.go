package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// linkProblem describes the evidence that a member has a stalled link from or to a leader, or has
// stepped down for that reason. It returns "" if there is none.
func linkProblem(member uint64, responses []Response) (problem string) {
	for _, a := range responses {
		if a.cannotReplicateTo(member) {
			return fmt.Sprintf("receives heartbeats but no entries from member %d", a.Member.ID)
		}
		cannotForward := func(own Response) bool { return own.Member.ID == member && own.hasStalledLinkTo(a.Member.ID) }
		if a.leadsAnyGroup() && slices.ContainsFunc(responses, cannotForward) {
			problem = fmt.Sprintf("cannot forward writes to member %d", a.Member.ID)
		}
		if a.Member.ID == member && a.Status != nil && a.Status.SteppedDown {
			problem = "recently stepped down because its entries did not reach a quorum"
		}
	}
	return problem
}

// cannotReplicateTo reports whether the responder is a leader whose entries do not reach a member. That member cannot report this
// itself, because heartbeats arrive.
func (a *Response) cannotReplicateTo(member uint64) bool {
	return a.leadsAnyGroup() && a.hasStalledLinkTo(member)
}

func (a *Response) leadsAnyGroup() bool { return a.Status != nil && a.Status.Summary.Leading > 0 }

func (a *Response) hasStalledLinkTo(member uint64) bool {
	isStalled := func(p admin.Peer) bool { return p.ID == member && p.Stalled }
	return a.Status != nil && slices.ContainsFunc(a.Status.Peers, isStalled)
}
