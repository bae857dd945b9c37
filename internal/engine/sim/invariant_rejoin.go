package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/cluster/rejoin"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

// A replica that may have lost a vote or an acknowledged entry must never send again. Its log is replaced only if the group has a
// quorum without it. Its successor joins as a learner once the earlier replicas are unreachable, and ends up in the same role.

// ackedState is the state that a log had acknowledged before it was corrupted.
type ackedState struct {
	state wal.State
	last  indexTerm // zero if an in-flight append may have overwritten it
}

// requireRecovery records the state that a corrupt log must recover before its group starts.
func (h *host) requireRecovery(group uint64, promised *logView) {
	if h.required[group] != nil {
		return
	}
	d := &ackedState{state: promised.state}
	if entries, replaced := h.attempted(group); len(entries) == 0 && !replaced {
		term, _ := promised.termAt(promised.last())
		d.last = indexTerm{promised.last(), term}
	}
	h.required[group] = d
}

// checkRepaired checks that a replica that starts after corruption has recovered all acknowledged state.
func (g *group) checkRepaired() {
	h := g.p.h
	if h.emptied {
		g.w.violated("one log", "node %d, group %d starts although the state on disk shows that the log has lost everything", h.id, g.id)
	}
	d := h.required[g.id]
	delete(h.required, g.id)
	if d == nil || h.misread {
		return
	}
	if was, is := d.state, g.handed.state; is.Term < was.Term || is.Term == was.Term && was.Vote != 0 && is.Vote != was.Vote ||
		!g.handed.holds(d.last.index, d.last.term) {
		g.w.violated("one log", "node %d, group %d starts after corruption with %+v and entry %d, but had acknowledged %+v and entry %d of term %d",
			h.id, g.id, is, g.handed.last(), was, d.last.index, d.last.term)
	}
}

// isFenced reports whether err means that the log is fenced. It compares text, because events carry only the message.
func isFenced(err error) bool { return strings.Contains(err.Error(), drive.ErrRestartToRejoin.Error()) }

// noteRetirement checks a replica that was retired before any group started.
func (p *process) noteRetirement() {
	if r := p.node.Retirement(); r != nil && r != p.retirement {
		p.retirement, p.retiredAt = r, p.w.now
		p.w.stats.reached.add(retiredUnrepairable, strings.Contains(r.Cause.Error(), "cannot supply the missing entries"))
		p.checkRetirement(r.Cause.Error())
	}
}

// checkRetirement checks that an intact log is retired only after its replica has ceased to be a voter in every group.
func (p *process) checkRetirement(cause string) {
	h := p.h
	h.note("retired")
	isIntact := !h.hasLost(p.node.ID()) && !h.isDegraded() && !h.misread && !h.emptied
	for _, o := range p.w.oracle.groups {
		if s := o.now().state; isIntact && slices.Contains(union(s.GetVoters(), s.GetVotersOutgoing()), h.replicaID) {
			p.w.violated("fencing", "node %d retires an intact log that votes in group %d: %s", h.id, o.id, cause)
		}
	}
	h.markDegraded()
}

// checkRemoval checks a WAL reset. If the old log contains entries of a group, it must be kept, and a quorum without this member
// must have followed a leader since the replica was retired.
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

// checkReplaceAfter checks that a rejoin requests no change until the member's other replicas have been unreachable for
// replaceAfter. A placeholder that the operator has added only has to be disconnected.
func (p *process) checkReplaceAfter(response *rejoin.Response, requests []rejoin.Request) {
	if response == nil || response.Kind != membership.InspectLeader || !response.Report.IsLeader {
		return
	}
	c, d, now := &p.w.plan.config, response.Report.Membership, p.node.Peers.Ticks()
	requestsChange := slices.ContainsFunc(requests, func(r rejoin.Request) bool { return r.Kind == membership.ChangeMembers })
	for _, id := range drive.OtherReplicas(d.ConfState, p.id) {
		if response.Report.ProgressOf(id).Connected {
			p.heardAt[id] = now
			p.w.stats.reached.add(rejoinBlocked, true)
		} else if m, _ := d.Member(id); id == p.h.id && m.Incarnation == 0 && roleOf(d.ConfState, id) == learner {
			continue
		}
		if silence := time.Duration(now-p.heardAt[id]) * c.tick; requestsChange && silence < c.replaceAfter {
			p.w.violated("rejoin", "node %d asks group %d to replace %d, which has been unreachable for only %v", p.h.id, response.Group, id, silence)
		}
	}
}

// memberRole is the role of a replica or member once any joint configuration has ended.
type memberRole int

const (
	nonMember memberRole = iota
	learner
	voter
)

func roleOf(s *pb.ConfState, id uint64) memberRole {
	switch {
	case slices.Contains(s.GetVoters(), id):
		return voter
	case slices.Contains(s.GetLearners(), id) || slices.Contains(s.GetLearnersNext(), id):
		return learner
	}
	return nonMember
}

// roleIn returns the highest role among the host's replicas, and how many of them vote.
func (h *host) roleIn(s *pb.ConfState) (best memberRole, votes int) {
	for _, id := range h.replicasIn(s) {
		best = max(best, roleOf(s, id))
		votes += int(boolWord(roleOf(s, id) == voter))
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
				h.onRejoinStep(replaced, o.id)
			}
		}
	}
	if c == nil || c.rejoiner == 0 {
		return
	}
	for _, h := range o.w.hosts {
		was, votes := h.roleIn(now)
		if is, n := h.roleIn(next); is != was || n > votes {
			o.w.violated("rejoin", "node %d has a different role in group %d after a rejoin step: %v, was %v", h.id, o.id, next, now)
		}
	}
	h := o.w.host(c.rejoiner)
	for _, id := range h.replicasIn(now) {
		reached.add(learnerCleared, roleOf(now, id) == learner && roleOf(next, id) == nonMember)
	}
	switch was, is := roleOf(now, c.rejoiner), roleOf(next, c.rejoiner); {
	case was == is:
	case is == learner:
		reached.add(learnerAdded, true)
		h.onRejoinStep(added, o.id)
	case was != learner || h.replicaID == c.rejoiner && h.view(o.id).last() == 0 && !h.isDegraded() && !h.isBehindAfterRollback():
		o.w.violated("rejoin", "node %d becomes a voter in group %d before it has received any data", h.id, o.id)
	default:
		reached.add(voterReplaced, true)
		h.onRejoinStep(inJoint, o.id)
	}
}

// incomplete checks that each member of each group has exactly one replica, which is running and has a log. It describes the first
// exception, or returns "".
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

// rejoinTimeout is the time limit for a rejoin. It includes the time that a replica needs to detect that it was replaced.
func (w *world) rejoinTimeout() time.Duration {
	return 2*(w.patience()+w.plan.config.replaceAfter) + w.snapshotWait()
}

// snapshotWait is the longest time that a new replica may wait for its snapshot. Members write blocking snapshots one after
// another, and the leader is last.
func (w *world) snapshotWait() time.Duration {
	return time.Duration(len(w.hosts)) * w.plan.config.snapshotTime
}
