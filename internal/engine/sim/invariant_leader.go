package sim

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Election Safety (thesis figure 3.2): at most one leader in a term. If a process leads in a term in
// which an earlier process on the same disk has led, it counts as a second leader: it has forgotten its
// vote, and may write different entries at the same indexes.

type leaders map[uint64]leadership // by term

// leadership identifies the leader of a term by its replica and its host's process.
type leadership struct{ node, boot uint64 }

func (g *group) checkLeader(role raft.StateType, term uint64) {
	if role == raft.StateLeader && g.noteLeader(term) {
		g.w.stats.reached.add(electedInJoint, isJoint(g.drive.Core().Members()))
		g.checkComplete(term)
		g.checkElected(term, g.drive.Core().Members())
	}
}

// noteLeader records that this process has led in a term, and reports whether that is new.
func (g *group) noteLeader(term uint64) bool {
	known, now := g.w.oracle.group(g.id).leaders, leadership{g.p.id, g.p.boot}
	switch was, ok := known[term]; {
	case !ok:
		known[term] = now
		g.w.oracle.elections++
		return true
	case was.node != now.node:
		g.w.violated("election safety", "group %d has the leaders %d and %d in term %d", g.id, was.node,
			now.node, term)
	case was.boot != now.boot:
		g.w.violated("election safety", "node %d leads group %d in term %d in its processes %d and %d",
			now.node, g.id, term, was.boot, now.boot)
	}
	return false
}

// checkLeaderMessages checks the messages that only a leader sends. They are the only evidence of a leadership that starts and
// ends between two Readys, although other replicas follow it.
//
// Such a leader is not checked against the committed log, because the leader of a newer term may have
// committed entries of older terms since. Its voters may be those of any configuration since the last
// check, as its core may have a newer one by now.
func (g *group) checkLeaderMessages(messages []*pb.Message) {
	s := g.drive.Core().Status()
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap, pb.MsgTimeoutNow:
		default:
			continue
		}
		if s.Role == raft.StateLeader && s.Term == m.GetTerm() {
			continue // group.check covers this case
		}
		if g.noteLeader(m.GetTerm()) {
			g.checkElected(m.GetTerm(), append(g.inForce, g.drive.Core().Members())...)
		}
	}
}

// checkVoteRequests checks that a candidate requests votes only after its own term and vote are durable. Otherwise it could be
// elected, lose that state in a power failure, and be elected again in the same term by the same voters.
func (g *group) checkVoteRequests(messages []*pb.Message) {
	for _, m := range messages {
		if m.GetType() != pb.MsgVote {
			continue
		}
		v := g.p.h.promised[g.id]
		if v == nil || v.state.Term < m.GetTerm() ||
			v.state.Term == m.GetTerm() && v.state.Vote != g.p.id {
			g.w.violated("election safety", "node %d, group %d requests votes in term %d before its own is "+
				"durable", g.p.h.id, g.id, m.GetTerm())
		}
	}
}
