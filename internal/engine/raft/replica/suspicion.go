package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A follower that learns that its leader's process has died starts an early election, instead of waiting for the election timeout.
//
// The report is only a hint. To raft, an early election is an election timer that fires early, and raft's safety depends on no
// timer. Leases depend only on promiseTicks, which a hint does not change (lease.go). A candidate still needs the pre-votes of a
// quorum, so a wrong hint deposes a leader only if a quorum has it.
//
// All followers get the hint at about the same time, and would split the vote. So they rank each other, and only the best one
// completes its pre-vote (losesTieBreak). That only drops messages. It ends with noVoteTicks, before raft's own timer can fire, so
// a failed pre-vote does not delay the ordinary election.
//
// With five voters, a candidate could have a quorum of pre-votes before a better one's request arrives, and both would campaign. So it
// first waits for the responses of the voters with a higher priority (defersPreVote). Such a voter responds only if it is not the
// better candidate. The wait only delays messages, and ends at the next tick. After that, a split vote costs an election timeout.

// suspicion is the state of an early election. It ends with any message from a leader, or when noVoteTicks reaches 0.
type suspicion struct {
	// term is the term of the suspected leader, or 0 if no leader is suspected.
	term uint64
	// hasWithdrawn is set once a better candidate has requested a pre-vote.
	hasWithdrawn bool
	// awaited lists the voters whose responses the pre-vote waits for, and deferred the pre-votes that have arrived in the meantime.
	awaited  []uint64
	deferred []*pb.Message
}

// Suspect reports that the process of a peer has probably died. If that peer is the leader, the replica forgets it and grants
// pre-votes. If mayCampaign is true, it also campaigns. informed lists the peers that are about to get the same hint, and are
// therefore worth waiting for.
func (r *Replica) Suspect(peer uint64, mayCampaign bool, informed ...uint64) {
	status := r.rn.BasicStatus()
	if status.RaftState != raft.StateFollower || status.Lead == raft.None || status.Lead != peer {
		return
	}

	r.suspicion = suspicion{term: status.GetTerm()}
	for _, id := range informed {
		if id != peer && isVoter(r.members.state, id) && r.priority(id) > r.priority(r.config.ID) {
			r.suspicion.awaited = append(r.suspicion.awaited, id)
		}
	}

	_ = r.rn.ForgetLeader() // cannot fail without ReadOnlyLeaseBased
	if mayCampaign {
		r.campaignEarly()
	}
}

// tieBreakTicks is how many ticks of the suspicion must remain for a campaign. The tie-break could otherwise end on some replicas
// before the election does.
const tieBreakTicks = 2

// campaignEarly starts or repeats the pre-vote of an early election. A repetition reaches the peers that got their hint later. It
// also succeeds once a promise or an unapplied membership change no longer prevents the campaign.
func (r *Replica) campaignEarly() {
	s := r.suspicion
	if s.term == 0 || s.hasWithdrawn || r.noVoteTicks <= tieBreakTicks {
		return
	}
	if r.rn.BasicStatus().GetTerm() == s.term { // otherwise a candidate has already won its pre-vote
		_ = r.Campaign()
	}
}

// losesTieBreak reports whether to drop a message of an early election: the pre-vote request of a worse candidate, or a pre-vote for
// this replica after it has withdrawn.
func (r *Replica) losesTieBreak(m *pb.Message) bool {
	s := &r.suspicion
	if s.term == 0 || m.GetTerm() != s.term+1 {
		return false
	}
	if m.GetType() == pb.MsgPreVoteResp {
		return s.hasWithdrawn && !m.GetReject()
	}
	if m.GetType() != pb.MsgPreVote || r.rn.BasicStatus().RaftState != raft.StatePreCandidate {
		return false
	}
	order := cmp.Or(cmp.Compare(m.GetLogTerm(), r.terms.last()), cmp.Compare(m.GetIndex(), r.last),
		cmp.Compare(r.priority(m.GetFrom()), r.priority(r.config.ID)))
	if order > 0 {
		s.hasWithdrawn = true
		return false
	}
	r.campaignEarly() // the sender may have ignored the previous request
	return true
}

// defersPreVote reports whether m is a pre-vote for this replica that must wait for an awaited voter, and then keeps it.
func (r *Replica) defersPreVote(m *pb.Message) bool {
	s := &r.suspicion
	endsPreVote := m.GetReject() && m.GetTerm() > s.term // another candidate has won its pre-vote
	if m.GetType() != pb.MsgPreVoteResp || endsPreVote {
		return false
	}

	s.awaited = slices.DeleteFunc(s.awaited, func(id uint64) bool { return id == m.GetFrom() })
	if len(s.awaited) == 0 {
		r.releasePreVotes()
		return false
	}

	if !m.GetReject() {
		s.deferred = append(s.deferred, m)
	}
	return !m.GetReject()
}

// releasePreVotes ends the wait for other voters, and delivers the deferred pre-votes.
func (r *Replica) releasePreVotes() {
	deferred := r.suspicion.deferred
	r.suspicion.awaited, r.suspicion.deferred = nil, nil
	for _, m := range deferred {
		_ = r.Step(m.GetFrom(), m) // an error only drops the message
	}
}

// priority ranks candidates with equal logs. It hashes the group and the ID, which spreads the new leaders of many groups over the
// nodes. All releases must compute the same value.
func (r *Replica) priority(id uint64) uint64 {
	h := (id*0x9e3779b97f4a7c15 ^ r.config.Group) * 0xbf58476d1ce4e5b9
	return (h ^ h>>31) * 0x94d049bb133111eb
}
