package replica

import (
	"bytes"
	"errors"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A lease lets the leader answer reads without a round of ReadIndex. Raft's own lease (ReadOnlyLeaseBased) lasts
// until the leader notices that it is partitioned. That takes up to two election timeouts, while the others may elect
// a new leader after one (raft issue 166). This lease rests on a promise of the followers instead: a replica that
// receives the heartbeat of a round withholds its vote for an election timeout. So if a quorum confirms a round that
// started at time t, no other leader is elected before t + Config.Lease.
//
// The promise delays an early election (suspicion.go), so the leader asks for it only in a round that serves a leased
// read or renews the lease. It waives the promise in all other heartbeats by setting Reject, which raft does not use in
// a heartbeat.
//
// That holds because
//
//   - a replica ignores vote requests for ElectionTicks ticks after each such heartbeat, whatever else it
//     receives or suspects meanwhile. It does the same after a restart, because it does not remember what it had promised.
//     (Raft's own check ends with a message of a higher term, and with a restart.)
//   - raft confirms a round only with heartbeats that were created after it started, and none of these has a waiver
//     while the round is open and grants a lease.
//   - ticks never come in bursts, so n ticks take at least n-2 tick intervals: one tick may have been due before the
//     message, and the next may follow at once.
//   - the promise does not cover the election of a leadership transfer (campaignTransfer), but only the leader's
//     MsgTimeoutNow starts one. That message may arrive late, so its sender has no lease for the rest of its term.
//   - Campaign is refused while the promise lasts, and raft's ForgetLeader does not end the promise.
//   - the leader's clock includes the time for which its machine was suspended, during which the others may have held
//     an election (package clocks).
//   - a leader starts no round before its first entry is committed.
//   - the quorum that confirmed a round overlaps any quorum that elects a leader, because a leader applies one
//     membership change before it proposes the next, and drops its lease when it does.

// errLeaseActive is why Campaign fails while the promise lasts.
var errLeaseActive = errors.New("replica: cannot campaign while a leader may still hold a lease")

// campaignTransfer is how raft marks the vote requests of a leadership transfer.
var campaignTransfer = []byte("CampaignTransfer")

// recordLeaderMessage restarts the delays of the vote if m comes from a leader. Raft may still reject m, but withholding
// the vote for too long only costs time. A message from a leader also ends mayReuseTerm.
func (r *Replica) recordLeaderMessage(m *pb.Message) {
	if m.GetTerm() < r.term {
		return
	}
	switch m.GetType() {
	case pb.MsgTimeoutNow:
		r.mayReuseTerm = false
	case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
		r.mayReuseTerm = false
		r.noVoteTicks, r.suspicion = r.config.ElectionTicks, suspicion{}
		if isRoundHeartbeat(m) && !m.GetReject() {
			r.promiseTicks = r.config.ElectionTicks
		}
	}
}

// isRoundHeartbeat reports whether the response to m can confirm a round of ReadIndex.
func isRoundHeartbeat(m *pb.Message) bool {
	return m.GetType() == pb.MsgHeartbeat && len(m.GetContext()) > 0 && pollID(m) == 0
}

// waivePromise marks an outgoing heartbeat if no lease will depend on its response.
func (r *Replica) waivePromise(m *pb.Message) {
	needsPromise := r.reads.needsPromise()
	if isRoundHeartbeat(m) && !needsPromise {
		m.Reject = new(true)
	}
}

// tickVoteDelays counts down the delays of the vote. It also delivers deferred pre-votes, which may complete a pre-vote that is under way.
func (r *Replica) tickVoteDelays() {
	r.releasePreVotes()
	r.noVoteTicks, r.promiseTicks = max(0, r.noVoteTicks-1), max(0, r.promiseTicks-1)
	if r.noVoteTicks == 0 {
		r.suspicion = suspicion{}
	}
}

// mayVote reports whether the replica may vote or campaign, apart from a leadership transfer.
func (r *Replica) mayVote() bool {
	hasLiveLeader := r.noVoteTicks > 0 && r.suspicion.term == 0
	return r.promiseTicks == 0 && !hasLiveLeader
}

// withholdsVote reports whether m is a vote request that must go unanswered. A request of an earlier term passes,
// because raft answers it only to tell the candidate the higher term.
func (r *Replica) withholdsVote(m *pb.Message) bool {
	if r.mayVote() || m.GetTerm() < r.term {
		return false
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote:
		return !bytes.Equal(m.GetContext(), campaignTransfer)
	}
	return false
}

// leased returns the index at which a read may run under the lease, or 0 if there is no lease. If less than half of
// the lease is left, it asks for a new round even if no read waits for one.
func (r *Replica) leased(mono int64) uint64 {
	lease := &r.reads.lease
	if lease.index == 0 {
		return 0
	}
	status := r.rn.BasicStatus()
	age := mono - lease.began
	if status.RaftState != raft.StateLeader || status.GetTerm() != lease.term ||
		lease.leader != r.config.ID || status.LeadTransferee != raft.None ||
		r.forcedTerm == lease.term || age >= int64(r.config.Lease) {
		return 0
	}
	r.reads.renewal = r.reads.renewal || age > int64(r.config.Lease)/2
	return status.GetCommit()
}

// revoke ends the lease. The open rounds do not bring it back.
func (r *reads) revoke() {
	r.lease = round{}
	for i := range r.open {
		r.open[i].grantsLease = false
	}
}
