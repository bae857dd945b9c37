package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/wal"
)

// A replica that may have lost a vote or an acknowledged entry never sends again. Its log is replaced only when the others continue
// without it. The next replica takes exactly its member's role, first as a learner, and only when the earlier ones are silent.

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

// checkWhole checks a group that starts: after damage, a replica goes on only with everything that it has
// promised.
func (g *group) checkWhole() {
	h := g.p.h
	if h.emptied {
		g.w.violated("one log", "node %d, group %d begins although the state on disk shows that the log has lost everything", h.id, g.id)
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

// isFenced reports whether an error, or its text in an event, says that the log is fenced.
func isFenced(err error) bool { return strings.Contains(err.Error(), drive.ErrRestartToRejoin.Error()) }

// noteRetirement checks a replica that was retired before any group started.
func (p *process) noteRetirement() {
	if r := p.node.Retirement(); r != nil && r != p.retirement {
		p.retirement, p.retiredAt = r, p.w.now
		p.w.stats.reached.add(endedByHole, strings.Contains(r.Cause.Error(), "cannot supply the missing entries"))
		p.checkRetires(r.Cause.Error())
	}
}

// checkRetires checks that an intact log is given up only after every group has committed a membership without its vote.
func (p *process) checkRetires(cause string) {
	h := p.h
	h.note("retired")
	isIntact := !h.hasLost(p.node.ID()) && !h.isWeak() && !h.misread && !h.emptied
	for _, o := range p.w.oracle.groups {
		if s := o.now().state; isIntact && slices.Contains(union(s.GetVoters(), s.GetVotersOutgoing()), h.replicaID) {
			p.w.violated("fencing", "node %d gives up an intact log that votes in group %d: %s", h.id, o.id, cause)
		}
	}
	h.weaken()
}

// checkRemoval checks a log that makes way for a new one. If it has entries of a group, it is kept, and a quorum without this
// member has followed a leader since the replica was retired.
func (p *process) checkRemoval(isKept bool) {
	h := p.h
	for _, o := range p.w.oracle.groups {
		if v := h.promised[o.id]; v == nil || v.last() == 0 || h.evicted[o.id] || p.node.HasTombstone(o.id) {
			continue
		}
		if !isKept {
			p.w.violated("WAL reset", "node %d deletes a log with entries of group %d", h.id, o.id)
		}
		follows := func(id uint64) bool {
			other := p.w.host(id)
			return other != h && slices.ContainsFunc(p.w.hosts, func(leader *host) bool {
				return leader != h && other.followed[o.id][leader.id] >= p.retiredAt
			})
		}
		if !slices.ContainsFunc(o.configs, func(c configuration) bool { return majority(c.state, follows) }) {
			p.w.violated("WAL reset", "node %d retires its log, and no quorum of group %d has continued without it", h.id, o.id)
		}
	}
}

// checkSilence checks the reaction to a leader's report: no change is requested until the member's other replicas have been silent
// for replaceAfter. A placeholder that the operator has added only has to be disconnected.
func (p *process) checkSilence(response *drive.RejoinResponse, requests []drive.RejoinRequest) {
	if response == nil || response.Kind != drive.InspectLeader || !response.Report.IsLeader {
		return
	}
	c, d, now := &p.w.plan.config, response.Report.Membership, p.node.Peers.Ticks()
	asks := slices.ContainsFunc(requests, func(r drive.RejoinRequest) bool { return r.Kind == drive.ChangeMembers })
	for _, id := range drive.OtherReplicas(d.ConfState, p.id) {
		if response.Report.ProgressOf(id).Connected {
			p.heardAt[id] = now
			p.w.stats.reached.add(heldBack, true)
		} else if m, _ := d.Member(id); id == p.h.id && m.Incarnation == 0 && partOf(d.ConfState, id) == learner {
			continue
		}
		if silence := time.Duration(now-p.heardAt[id]) * c.tick; asks && silence < c.replaceAfter {
			p.w.violated("rejoin", "node %d asks group %d to replace %d, which is silent for only %v", p.h.id, response.Group, id, silence)
		}
	}
}

// part is the role of a replica, or a member, in a group once the change under way is complete.
type part int

const (
	outside part = iota
	learner
	voter
)

func partOf(s *pb.ConfState, id uint64) part {
	switch {
	case slices.Contains(s.GetVoters(), id):
		return voter
	case slices.Contains(s.GetLearners(), id) || slices.Contains(s.GetLearnersNext(), id):
		return learner
	}
	return outside
}

// partIn returns the highest role among the host's replicas, and how many of them vote.
func (h *host) partIn(s *pb.ConfState) (best part, votes int) {
	for _, id := range h.replicasIn(s) {
		best = max(best, partOf(s, id))
		votes += int(boolWord(partOf(s, id) == voter))
	}
	return best, votes
}

// noteRejoinStep checks a committed change; c is nil for the entry that leaves a joint configuration. A
// rejoin never changes a member's role, only which of its replicas has the role.
func (o *groupOracle) noteRejoinStep(c *change, next *pb.ConfState) {
	now, reached := o.now().state, &o.w.stats.reached
	if c == nil {
		for _, id := range now.GetVotersOutgoing() {
			if h := o.w.host(id); !drive.IsMember(next, id) && len(h.replicasIn(next)) > 0 {
				h.reach(replaced, o.id)
			}
		}
	}
	if c == nil || c.rejoiner == 0 {
		return
	}
	for _, h := range o.w.hosts {
		was, votes := h.partIn(now)
		if is, n := h.partIn(next); is != was || n > votes {
			o.w.violated("rejoin", "node %d has another part in group %d after a step of a rejoin: %v, was %v", h.id, o.id, next, now)
		}
	}
	h := o.w.host(c.rejoiner)
	for _, id := range h.replicasIn(now) {
		reached.add(learnerCleared, partOf(now, id) == learner && partOf(next, id) == outside)
	}
	switch was, is := partOf(now, c.rejoiner), partOf(next, c.rejoiner); {
	case was == is:
	case is == learner:
		reached.add(learnerAdded, true)
		h.reach(added, o.id)
	case was != learner || h.replicaID == c.rejoiner && h.view(o.id).last() == 0 && !h.isWeak() && !h.catchesUp():
		o.w.violated("rejoin", "node %d gets a vote in group %d before it has learned anything", h.id, o.id)
	default:
		reached.add(voterReplaced, true)
		h.reach(inJoint, o.id)
	}
}

// incomplete describes a member that is not in a group with exactly the replica that its host runs, "" if
// there is none.
func (w *world) incomplete() string {
	for _, o := range w.oracle.groups {
		s := o.now().state
		for _, h := range w.hosts {
			replicas := h.replicasIn(s)
			if len(replicas) == 0 {
				continue
			}
			if h.lost || len(replicas) > 1 || w.running(replicas[0]) == nil || h.proc.group(o.id).core() == nil || h.view(o.id).last() == 0 {
				return fmt.Sprintf("group %d has the replicas %v of node %d, whose directory is that of %d", o.id, replicas, h.id, h.replicaID)
			}
		}
	}
	return ""
}

// rejoinPatience is how long a member may take to rejoin. A replica may first have to find out that the
// cluster has gone on without it.
func (w *world) rejoinPatience() time.Duration {
	return 2*(w.patience()+w.plan.config.replaceAfter) + w.copyTime()
}

// copyTime is how long a newcomer may wait for its snapshot. State machines that pause to write a
// snapshot take turns, and the leader goes last.
func (w *world) copyTime() time.Duration {
	return time.Duration(len(w.hosts)) * w.plan.config.snapshotTime
}
