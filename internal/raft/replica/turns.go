package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// Raft lets each follower stand for election after a time that it draws between one and two election timeouts, so that
// they seldom stand at once. With two followers left a silent leader is replaced after 1.3 timeouts on the average,
// after 1.9 at times, and later when they do stand at once. Here the voters take turns instead, in the order of their
// ids from that of the silent leader on. The first one stands as soon as the promises of all members to the leader have
// ended (lease.go), each other one if the one before it was not elected. A member that gets no majority of pre-votes,
// which bind no voter, asks again in its next turn. Raft's timer does not run meanwhile. It does for a member that has
// given its vote, for a candidate, and for all members two timeouts later.
//
// Raft is safe no matter which member stands for election, and when (thesis section 3.9). A replica stands only after
// its own promise to the leader has ended, as Campaign checks, and the others refuse a pre-vote within theirs. Raft's
// timer has passed an election timeout when it is stopped, so raft itself refuses no vote for it either. The exception is
// a replica that raft did not let stand at that moment: see forgetSilentLeader.

// takesTurns counts a tick, and reports whether this replica stands for election in its turns alone.
func (r *Replica) takesTurns() bool {
	if r.silence > 0 || r.role == raft.StateLeader {
		r.overdue = 0
		return false
	}
	r.overdue++
	if r.heard == raft.None || r.overdue > 2*r.config.ElectionTicks {
		return false
	}
	status := r.rn.BasicStatus()
	follows := status.RaftState == raft.StateFollower && status.Lead == r.heard
	return (follows || status.RaftState == raft.StatePreCandidate) &&
		slices.Contains(r.members.state.GetVoters(), r.config.ID)
}

// hasTurn reports whether it is the turn of this replica. A heartbeat may have reached one voter and not the
// other, so their promises end up to a heartbeat interval apart.
func (r *Replica) hasTurn() bool {
	voters := slices.Sorted(slices.Values(r.members.state.GetVoters()))
	first, _ := slices.BinarySearch(voters, r.heard+1)
	before := (slices.Index(voters, r.config.ID) - first + len(voters)) % len(voters)
	turn := 1 + r.config.HeartbeatTicks
	return r.overdue%(turn*len(voters)) == turn*(1+before)%(turn*len(voters))
}
