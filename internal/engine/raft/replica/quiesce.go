package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Quiescence describes a group that needs no ticks: every live member has the same log, all of it is committed, and
// nothing is in progress.
//
// Raft's safety does not depend on time (thesis section 3.9). The lease does, but it expires by the leader's clock,
// which keeps running. Without ticks the other members withhold their votes for longer, never for less.
type Quiescence struct {
	Term, Index uint64
	Peers       []uint64 // the members that quiesce with the leader
}

// Quiesce reports whether this replica leads a group that may quiesce. Only the members that are alive count. They
// must be a majority, and the leader must have heard from each since its last quorum check. So the first check after
// the group wakes succeeds, and the second counts only members that have answered since.
func (r *Replica) Quiesce(alive func(id uint64) bool) (Quiescence, bool) {
	if r.role != raft.StateLeader || r.acks.queuedForApply.term != r.term || !r.isIdle() {
		return Quiescence{}, false
	}
	rest := Quiescence{Term: r.term, Index: r.last}
	voters, present, behind := 0, 0, false
	r.rn.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		votes := kind == raft.ProgressTypePeer
		if votes {
			voters++
		}
		switch {
		case id == r.config.ID:
			present++
		case !alive(id):
		case !p.RecentActive || p.State != tracker.StateReplicate || p.Match != r.last:
			behind = true
		default:
			rest.Peers = append(rest.Peers, id)
			if votes {
				present++
			}
		}
	})
	return rest, !behind && present > voters/2
}

// QuiescesWith reports whether this replica follows that leader and is in the state in which the
// leader wants to quiesce.
func (r *Replica) QuiescesWith(leader, term, index uint64) bool {
	return r.role == raft.StateFollower && r.lead == leader && r.term == term && r.last == index &&
		r.isIdle()
}

// isIdle reports whether nothing is in progress or waits for a timeout.
func (r *Replica) isIdle() bool {
	waiting := len(r.queue) + len(r.proposed) + len(r.uncommitted.list) + len(r.reads.arrived) +
		len(r.reads.waiting)
	if waiting != 0 || r.unsyncedAppends != 0 || r.commit != r.last || r.HasReady() || r.HasDeferredMessages() ||
		len(r.reads.open) > 0 || r.reads.renewal || r.members.waiting != nil || isJoint(r.members.state) ||
		r.empty || r.fault != nil {
		return false
	}
	status := r.rn.BasicStatus()
	return status.Applied == r.commit && status.LeadTransferee == raft.None &&
		r.transfer.to == raft.None
}
