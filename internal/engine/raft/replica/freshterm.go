package replica

import (
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Members that start on older copies of their directories would elect a leader for a term that has already had one. Two different
// entries would then have the same index and term, which is all that raft, compareWithLeader, log repair and backups compare.
//
// A replica cannot tell whether its directory was rolled back. So if it wins a pre-vote, and has known no leader since it started,
// it skips to a term that grows with the time, faster than elections can raise it. Then it campaigns again. Failovers and leadership
// transfers keep raft's terms.
//
// So does the first election of a new group, except with Config.MayReuseGroupID. An unreachable node may then have an older group
// with the same ID, whose entries also start in term 2. After the skip, each entry of the new group has a higher term than those.
// So when that node returns, compareWithLeader stops its replica before an append or a snapshot changes it. That fails if the
// leader has compacted its log and no longer knows the term at the replica's commit index, as after a restart (history.go).
//
// The skip is safe whatever the clock shows, so a wrong clock only weakens the detection of rollbacks:
//
//   - Raft's safety requires only that a replica's term never decreases, and that it votes once in each term. The replica adopts the
//     term as it would from any peer's message. Votes and vote requests wait until it is durable (mustBeDurable). The second pre-vote
//     does not wait, but it promises nothing.
//   - The candidacy that the replica abandons is an election that was not won. Its vote requests are still sent, but only once the
//     higher term is durable, and raft ignores the responses. So the replica never leads that term.
//   - The new campaign starts with a pre-vote, and its requests are not those of a transfer. So voters keep their promises (lease.go).
//   - None of this depends on the log or on earlier terms, so it also holds in a new group. Raft requires no consecutive terms in a
//     log, and the initial snapshot keeps term 1 on all replicas. A replica that does not skip
//     adopts the term from the vote request; if it wins the first election instead, only the detection is lost.
//
// A replica skips at most once per start, and only after a quorum has confirmed that it has no leader. A member that restarts into a
// healthy group, or alone behind a partition, therefore disrupts nothing. The skip costs one more fsync and pre-vote round. If
// another candidate wins during that round, the higher term deposes it, which costs one more election.
const (
	termEpoch    = 1767225600 * int64(time.Second) // the start of 2026, in Unix nanoseconds
	termInterval = int64(100 * time.Millisecond)   // the same as in a restore, whose terms therefore stay below these
)

// skipUsedTerms must run before raft's Ready. That Ready releases the candidate's own vote and its vote requests, without which it
// cannot become the leader.
func (r *Replica) skipUsedTerms(now int64) {
	if !r.mayReuseTerm {
		return
	}
	status := r.rn.BasicStatus()
	if status.RaftState != raft.StateCandidate { // a candidate has won its pre-vote, because a transfer ends mayReuseTerm
		return
	}
	r.mayReuseTerm = false

	term := uint64((max(now, termEpoch) - termEpoch) / termInterval)
	if term <= status.GetTerm() {
		return
	}
	// Raft adopts the term of this message, and ignores the rest. Neither call fails on a candidate.
	_ = r.rn.Step(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(r.config.ID), To: new(r.config.ID), Term: &term})
	_ = r.rn.Campaign()
}
