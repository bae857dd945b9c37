package sim

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// The promise that leases stand on (internal/raft/replica, lease.go): a member that has heard of a leader votes for
// no other one for an election timeout of its own clock, over restarts too, unless that leader has forced the
// election.

// promises is what a host owes to the leader of a group.
type promises struct {
	heard int64 // when a message of it was taken, as the host's clock goes; 0 = never
}

// notePromises looks at messages before the core does. One that comes after another of a higher term may find that the
// core ignores it.
func (g *group) notePromises(messages []*pb.Message) {
	h, term := g.p.h, uint64(0)
	if core := g.core(); core != nil { // else it may begin with them
		term = core.Status().Term
	}
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
			if m.GetTerm() >= max(term, g.coming) {
				h.promises[g.id].heard = h.mono()
			}
		case pb.MsgVote, pb.MsgPreVote:
			c := &g.w.plan.config
			silence := int64(time.Duration(c.electionTicks-2) * c.tick)
			heard := h.promises[g.id].heard
			if heard == 0 || h.mono()-heard >= silence || string(m.GetContext()) == "CampaignTransfer" {
				from := lifeid.Member(m.GetFrom())
				g.mayVote[from] = max(g.mayVote[from], m.GetTerm())
			}
		}
		g.coming = max(g.coming, m.GetTerm())
	}
}

// notHeard takes back what came before a turn without a core: the group has not begun, and took no message.
func (g *group) notHeard() {
	p := &g.p.h.promises[g.id]
	if g.drive.Core() == nil {
		p.heard = g.heard
	}
	g.heard = p.heard
}

// checkPromise holds the votes among messages that leave against what the core was asked.
func (g *group) checkPromise(messages []*pb.Message) {
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgVoteResp, pb.MsgPreVoteResp:
			to := lifeid.Member(m.GetTo())
			if to == g.p.h.id || m.GetReject() || m.GetTerm() <= g.mayVote[to] {
				continue
			}
			g.w.violated("promise", "node %d, group %d votes for node %d in term %d, %v after it has heard "+
				"a leader", g.p.h.id, g.id, to, m.GetTerm(),
				time.Duration(g.p.h.mono()-g.p.h.promises[g.id].heard))
		}
	}
}
