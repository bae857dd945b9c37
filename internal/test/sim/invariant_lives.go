package sim

import (
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/wal"
)

// A replica keeps every promise, or it never sends again (package drive, life.go). A log is put aside
// only when the others go on without it. The next life takes exactly its member's role, first as a
// learner, and only when the earlier lives are silent.

// checkOneLog checks the messages of a replica: no id ever sends with two different logs. A log is bound
// to its id when it leads, or acknowledges as a voter. No group counts on a learner's log, or on a vote
// in an election without a winner.
func (g *group) checkOneLog(messages []*pb.Message) {
	o, h := g.w.oracle.group(g.id), g.p.h
	bound := o.bound[h.life]
	if bound == h.directory {
		return
	}
	for _, m := range messages {
		switch t := m.GetType(); {
		case m.GetReject() || t != pb.MsgAppResp && t != pb.MsgApp && t != pb.MsgVoteResp && t != pb.MsgVote:
		case bound != nil:
			g.w.violated("one log", "node %d, group %d sends %s with another log than the group has counted on under the id %d",
				h.id, g.id, describe(m), h.life)
		case (t == pb.MsgAppResp || t == pb.MsgApp) && partOf(o.now().state, h.life) == voter:
			o.bound[h.life] = h.directory
		}
	}
}

// debt is what a log had promised before it was damaged.
type debt struct {
	state wal.State
	last  indexTerm // zero if an append that was under way may have overwritten it
}

// owe records what a damaged log must have again before its group starts.
func (h *host) owe(group uint64, promised *logView) {
	if h.owed[group] != nil {
		return
	}
	d := &debt{state: promised.state}
	if entries, replaced := h.attempted(group); len(entries) == 0 && !replaced {
		term, _ := promised.termAt(promised.last())
		d.last = indexTerm{promised.last(), term}
	}
	h.owed[group] = d
}

// checkWhole checks a group that starts: after damage, a life goes on only with everything that it has
// promised.
func (g *group) checkWhole() {
	h := g.p.h
	if h.emptied {
		g.w.violated("one log", "node %d, group %d begins although the state on disk shows that the log has lost everything", h.id, g.id)
	}
	for _, o := range g.w.oracle.groups {
		if bound := o.bound[h.life]; h.founds() && bound != nil && bound != h.directory {
			g.w.violated("one log", "node %d, group %d begins with another log than group %d has counted on", h.id, g.id, o.id)
		}
	}
	d := h.owed[g.id]
	delete(h.owed, g.id)
	if d == nil || h.misread {
		return
	}
	if was, is := d.state, g.handed.state; is.Term < was.Term || is.Term == was.Term && was.Vote != 0 && is.Vote != was.Vote ||
		!g.handed.holds(d.last.index, d.last.term) {
		g.w.violated("one log", "node %d, group %d goes on after damage with %+v and entry %d, and had promised %+v and entry %d of term %d",
			h.id, g.id, is, g.handed.last(), was, d.last.index, d.last.term)
	}
}

// checkEnds checks a life that ends: no group may be able to count on it as a voter.
func (p *process) checkEnds(cause error) {
	h := p.h
	for _, o := range p.w.oracle.groups {
		if h.counts(o.id) && !h.misread && partOf(o.now().state, h.life) == voter {
			p.w.violated("renewal", "node %d ends a life that is whole, and votes in group %d: %v", h.id, o.id, cause)
		}
	}
}

// checkPutAside checks a log that is put aside: in each group of which it has entries, a majority
// without this member has followed a leader since the life ended.
func (p *process) checkPutAside(since int64) {
	h := p.h
	for _, o := range p.w.oracle.groups {
		if v := h.promised[o.id]; v == nil || v.last() == 0 {
			continue
		}
		follows := func(id uint64) bool {
			other := p.w.host(id)
			return other != h && slices.ContainsFunc(p.w.hosts, func(leader *host) bool {
				return leader != h && other.followed[o.id][leader.id] >= since
			})
		}
		if !slices.ContainsFunc(o.configs, func(c configuration) bool { return majority(c.state, follows) }) {
			p.w.violated("renewal", "node %d puts its log aside, and no majority of group %d has gone on without it", h.id, o.id)
		}
	}
}

// checkKnock checks the door's reaction to a leader's view: it requests nothing until the member's other
// lives have been silent for replaceAfter.
func (g *group) checkKnock(v *view, steps []*pb.ConfChangeSingle) {
	p, c := g.p, &g.w.plan.config
	now := p.node.Peers.Ticks()
	for _, id := range drive.OtherLives(v.now.State, p.id) {
		if slices.Contains(v.connected, id) {
			p.door.heard[id] = now
			g.w.stats.reached.add(heldBack, true)
		}
		if silence := time.Duration(now-p.door.heard[id]) * c.tick; len(steps) > 0 && silence < c.replaceAfter {
			g.w.violated("door", "node %d asks group %d for %v, and knows its life %d to be silent for only %v", p.h.id, g.id, steps, id, silence)
		}
	}
}

// part is the role of a life, or a member, in a group once the change under way is complete.
type part int

const (
	outside part = iota
	learner
	voter
)

func partOf(s *pb.ConfState, life uint64) part {
	switch {
	case slices.Contains(s.GetVoters(), life):
		return voter
	case slices.Contains(s.GetLearners(), life) || slices.Contains(s.GetLearnersNext(), life):
		return learner
	}
	return outside
}

// partIn returns the highest role among the host's lives, and how many of them vote.
func (h *host) partIn(s *pb.ConfState) (best part, votes int) {
	for _, id := range h.livesIn(s) {
		best = max(best, partOf(s, id))
		votes += int(boolWord(partOf(s, id) == voter))
	}
	return best, votes
}

// noteDoorStep checks a committed change; c is nil for the entry that leaves a joint configuration. The
// door never changes a member's role, only which of its lives has the role.
func (o *groupOracle) noteDoorStep(c *change, next *pb.ConfState) {
	now, reached := o.now().state, &o.w.stats.reached
	if c == nil {
		for _, id := range now.GetVotersOutgoing() {
			if h := o.w.host(id); !drive.IsMember(next, id) && len(h.livesIn(next)) > 0 {
				h.reach(replaced, o.id)
			}
		}
	}
	if c == nil || c.knocker == 0 {
		return
	}
	for _, h := range o.w.hosts {
		was, votes := h.partIn(now)
		if is, n := h.partIn(next); is != was || n > votes {
			o.w.violated("door", "node %d has another part in group %d after a step of the door: %v, was %v", h.id, o.id, next, now)
		}
	}
	h := o.w.host(c.knocker)
	for _, id := range h.livesIn(now) {
		reached.add(learnerCleared, partOf(now, id) == learner && partOf(next, id) == outside)
	}
	switch was, is := partOf(now, c.knocker), partOf(next, c.knocker); {
	case was == is:
	case is == learner:
		reached.add(learnerAdded, true)
		h.reach(added, o.id)
	case was != learner || h.life == c.knocker && h.view(o.id).last() == 0 && !h.isWeak() && !h.catchesUp():
		o.w.violated("door", "node %d gets a vote in group %d before it has learned anything", h.id, o.id)
	default:
		reached.add(voterReplaced, true)
		h.reach(inJoint, o.id)
	}
}

// incomplete describes a member that is not in a group with exactly the life that its host runs, "" if
// there is none.
func (w *world) incomplete() string {
	for _, o := range w.oracle.groups {
		s := o.now().state
		for _, h := range w.hosts {
			lives := h.livesIn(s)
			if len(lives) == 0 {
				continue
			}
			if h.lost || len(lives) > 1 || w.running(lives[0]) == nil || h.proc.group(o.id).core() == nil || h.isInDoubt() ||
				h.view(o.id).last() == 0 {
				return fmt.Sprintf("group %d has the lives %v of node %d, whose directory is that of %d", o.id, lives, h.id, h.life)
			}
		}
	}
	return ""
}

// doorPatience is how long a member may take to rejoin. A life may first have to find out that the
// cluster has gone on without it.
func (w *world) doorPatience() time.Duration {
	return 2*(w.patience()+w.plan.config.replaceAfter) + w.copyTime()
}

// copyTime is how long a newcomer may wait for its snapshot. State machines that pause to write a
// snapshot take turns, and the leader goes last.
func (w *world) copyTime() time.Duration {
	return time.Duration(len(w.hosts)) * w.plan.config.standstill
}
