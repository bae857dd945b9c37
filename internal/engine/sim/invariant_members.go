package sim

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Membership (thesis chapter 4): changes take effect one at a time, in the order of the log, and in the
// same way on all replicas. A change that was requested for a version is applied directly after that
// version or not at all.

// commitChange records a committed change and returns the resulting configuration, or nil if every replica must reject it.
func (o *groupOracle) commitChange(index uint64, data []byte) *pb.ConfState {
	next, err := changed(o.now().state, data)
	if c := o.tagOf(data); c != nil {
		o.checkChange(c, index, err == nil)
	}
	if err != nil {
		return nil
	}
	if o.isShard() {
		o.checkStep(next)
	}
	o.noteRejoinStep(o.tagOf(data), next)
	return next
}

func (o *groupOracle) checkChange(c *change, index uint64, effective bool) {
	if c.index != 0 {
		o.w.violated("membership", "change %d of group %d is committed twice, as entries %d and %d", c.id, o.id,
			c.index, index)
	}
	c.index, c.effective = index, effective
	if c.rejected && effective {
		o.w.violated("membership", "change %d of group %d was rejected (%v), but is committed as entry %d", c.id,
			o.id, c.err, index)
	}
	if c.version != 0 && c.version != o.now().index {
		o.w.violated("membership", "change %d of group %d was requested for version %d, and is entry %d "+
			"after version %d", c.id, o.id, c.version, index, o.now().index)
	}
}

// checkMembership compares a replica's membership after a change with the committed log.
func (g *group) checkMembership(index uint64, members *pb.ConfState) {
	known := g.w.oracle.group(g.id).configAt(index)
	if known.index != index || !isSame(known.state, members) {
		g.w.violated("membership", "node %d, group %d: members = %v after entry %d, want %v from entry %d",
			g.p.h.id, g.id, members, index, known.state, known.index)
	}
}

// checkMembers compares a core's active configuration with the committed log.
func (g *group) checkMembers(core *replica.Replica) {
	if g.drive.Snapshots.Restoring() || g.resetting() {
		return // the core has the members of a snapshot that is not applied yet
	}
	o := g.w.oracle.group(g.id)
	index := g.applied()
	if v := core.Status().Version; v <= o.last() {
		index = max(index, v) // the core activates a change before passing it to the apply stage
	}
	if index == 0 || index > o.last() || index == g.members {
		return
	}
	g.members = index
	if want := o.configAt(index); !isSame(want.state, core.Members()) {
		g.w.violated("membership", "node %d, group %d: active configuration = %v at entry %d, want %v",
			g.p.h.id, g.id, core.Members(), index, want.state)
	}
}

// checkAppliedMembership checks the membership of an apply stage against the log.
func (g *group) checkAppliedMembership(d *apply.Membership, index uint64) {
	if want := g.w.oracle.group(g.id).configAt(index); !sameMembership(d, want.membership) {
		g.w.violated("membership", "node %d, group %d: membership = %+v at entry %d, want %+v",
			g.p.h.id, g.id, d, index, want.membership)
	}
}

// checkOneChange checks that a leader has only one change at a time in its log (thesis section 4.1; raft
// waits even longer, until the previous change is applied).
func (g *group) checkOneChange(entries []*pb.Entry, status raft.StateType, term, commit uint64) {
	for _, e := range entries {
		if e.GetType() == pb.EntryNormal || status != raft.StateLeader || e.GetTerm() != term {
			continue
		}
		for index := max(commit, g.handed.base) + 1; index < e.GetIndex(); index++ {
			if id, ok := g.handed.at(index); ok && id.changes {
				g.w.violated("membership", "node %d, group %d proposes a change at entry %d while that of "+
					"entry %d is not committed", g.p.h.id, g.id, e.GetIndex(), index)
			}
		}
	}
}

// checkElected checks a replica that has just become leader: in one of the given configurations, a
// majority of each half has stored a vote for it (thesis section 3.4).
func (g *group) checkElected(term uint64, members ...*pb.ConfState) {
	self := g.p.id
	voted := func(id uint64) bool {
		h := g.w.host(id)
		v := h.promised[g.id]
		return h.hasLost(id) || h.isBroken(g.id) || v != nil && (v.state.Term > term || v.state.Term == term && v.state.Vote == self)
	}
	if !slices.ContainsFunc(members, func(s *pb.ConfState) bool { return majority(s, voted) }) {
		g.w.violated("election safety", "node %d leads group %d in term %d without a durable quorum of %v",
			self, g.id, term, members)
	}
}

// checkFollows checks that the node that a replica follows in a term is the leader of that term.
func (g *group) checkFollows(leader, term uint64) {
	if leader == raft.None {
		return
	}
	if known := g.w.oracle.group(g.id).leaders[term].node; known != leader {
		g.w.violated("election safety", "node %d, group %d follows node %d in term %d, but the leader is %d",
			g.p.h.id, g.id, leader, term, known)
	}
}
