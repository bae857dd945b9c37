package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A hint tells a member that a membership change is committed. Plain raft can be left without a leader after a
// change, because a member uses the new configuration only when it knows of the commit. Members that missed the
// commit, or lost it in a power cut, campaign in the previous configuration. Members that know of it may have shorter
// logs, because a leader sends the entries after a change before the change is committed. There are three ways to get
// stuck:
//
//   - A former voter has applied the change, so it does not campaign. The others still need its vote, and it refuses
//     because its log is longer.
//   - A new voter does not know that it is one, so it does not campaign. It refuses its vote because its log is
//     longer.
//   - A new voter knows that it is one, but its log is too short. An old voter with a longer log does not ask it.
//
// So every pre-vote and every response to one names a committed entry. A member that has the same entry knows that
// everything up to it is committed, applies the change, and campaigns in the current configuration.
//
// With hints a leader is elected if a majority of the current configuration is up, and so is an informed member: one
// that has applied the change, and is a voter now or was one before the change.
//
//   - A quorum had the change when it was committed: a quorum of the current configuration, of the previous one, or
//     of both. Each of these overlaps every majority of the current configuration. So among the voters that are up,
//     the one with the most up-to-date log has the change, and the others may vote for it.
//   - That voter learns of the commit. If the informed member is a voter now, it campaigns too, and its pre-vote
//     carries the hint. If it was a voter before, it is asked for its vote, and its response carries the hint. A
//     member that never was a voter would not be asked.
//
// A change returns to its caller when a majority has applied it, so from then on there is an informed member. If
// there is none, the members elect a leader in the previous configuration, as in plain raft.
//
// Hints are safe because the named entry is committed: raft has handed it out to be applied, or it is the last entry
// of a snapshot, and its term is the one that raft gave it. By Log Matching (thesis section 3.5), a member with an
// entry of the same index and term has the same log up to there. The term must not be read from the log on disk:
// while an append is in flight, the disk still has the entries that the append replaces.

// attachCommittedPosition names a committed entry in a pre-vote or in the response to one. Every election after a timeout starts with
// these messages.
func (r *Replica) attachCommittedPosition(m *pb.Message) {
	if m.GetType() != pb.MsgPreVote && m.GetType() != pb.MsgPreVoteResp {
		return // before committed is allocated: this runs for every append
	}
	if committed := r.acks.queuedForApply; committed.term != 0 {
		switch m.GetType() {
		case pb.MsgPreVote:
			m.Commit, m.RejectHint = &committed.index, &committed.term // LogTerm is that of the candidate's last entry
		case pb.MsgPreVoteResp:
			m.Commit, m.LogTerm, m.RejectHint = &committed.index, &committed.term, new(r.term)
		}
	}
}

// applyHint adopts the commit index in a pre-vote or its response. It gives raft an append without entries, so raft
// does the comparison: an entry with the same index and term proves that all earlier ones match. An append also ends
// a candidacy. So unless a vote was refused, a hint is used only while the log may have a membership change that is
// not known to be committed, and never by a candidate that has won its pre-votes.
//
// Raft responds to the sender of the hint as if that member were the leader. If it does lead this term by now, the
// response is true: it acknowledges committed entries, which every leader has, and is sent when they are durable
// here. A rejection only makes the leader resend unacknowledged entries. A member that does not lead ignores both.
//
// The replica also adopts the sender's term. The entry may have been committed in a term that is new to this replica,
// and the leader of an earlier term may lack it. Late messages from that leader must be rejected as outdated.
func (r *Replica) applyHint(m *pb.Message) {
	var term *uint64
	var theirs uint64 // the sender's term; 0 = unknown
	switch m.GetType() {
	case pb.MsgPreVote:
		term, theirs = m.RejectHint, m.GetTerm()-1 // a pre-vote is for the next term
	case pb.MsgPreVoteResp:
		term, theirs = m.LogTerm, m.GetRejectHint()
	default:
		return
	}
	status := r.rn.BasicStatus()
	if !m.GetReject() && (status.RaftState == raft.StateCandidate || !r.changing()) {
		return
	}
	if status.RaftState == raft.StateCandidate && m.GetTerm() < status.GetTerm() {
		return // a late rejection of the pre-vote that this replica has won
	}
	if m.GetCommit() <= status.GetCommit() || status.Lead != raft.None {
		return
	}
	_ = r.rn.Step(&pb.Message{Type: pb.MsgApp.Enum(), From: m.From, To: m.To, Term: new(max(status.GetTerm(), theirs)),
		Index: m.Commit, LogTerm: term, Commit: m.Commit})
	_ = r.rn.ForgetLeader() // the member that gave the hint does not lead
}

// changing reports whether the log has, or may have, a membership change that is not applied here. A joint
// configuration counts too, because raft appends the change that leaves it by itself.
func (r *Replica) changing() bool {
	return !r.MembersSettled() || isJoint(r.members.state)
}
