package replica

import (
	"cmp"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// The election timeout protects an existing leader, and a new group has none. So one of its initial voters campaigns in its first
// tick. All voters compute the same candidate, which avoids a split vote. If that one is down or slow, raft's timers elect another.
//
// This is safe:
//
//   - To raft, it is an election timer that fires early, and raft's safety depends on no timer.
//   - It breaks no promise (lease.go). This process has created the log, so no earlier run has confirmed a lease. Every leader has
//     a term above bootstrapTerm, so a replica that is still in that term has accepted no heartbeat either.
//   - A replica that starts after its peers have elected a leader does not disrupt them, because its campaign begins with a
//     pre-vote. For the same reason, voters that disagree on the candidate cost at most an ordinary election.
//
// A restarted replica keeps its wait, because it does not remember what it had promised.

// bootstrapTerm is the term of a new group until its first candidate wins a pre-vote.
const bootstrapTerm = 1

// campaignFirst starts the first election of a new group. It repeats the pre-vote in each tick, because the peers may start the
// group later, but only for one election timeout: raft's timers then take over, and send fewer messages if there is no quorum.
func (r *Replica) campaignFirst() {
	if r.firstElectionTicks == 0 || r.rn.BasicStatus().GetTerm() != bootstrapTerm {
		return
	}
	r.firstElectionTicks--

	if slices.MaxFunc(r.members.state.GetVoters(), r.compareCandidates) == r.config.ID {
		_ = r.Campaign()
	}
}

// compareCandidates orders voters by their members' rank, and then by priority, which spreads the leaders of many groups.
func (r *Replica) compareCandidates(a, b uint64) int {
	ranks := r.config.LeaderRanks
	byRank := cmp.Compare(ranks[replicaid.Member(a)], ranks[replicaid.Member(b)])
	return cmp.Or(byRank, cmp.Compare(r.priority(a), r.priority(b)))
}
