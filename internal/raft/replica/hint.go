package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Hints tell a member that a change of the membership is committed. Plain raft can be left without a leader after one,
// because a member uses the new configuration only when it knows of the commit. Members that missed the commit, or lost
// it in a power cut, stand in the previous configuration. Those that know it may have shorter logs, because a leader
// sends entries after a change before the change is committed:
//
//   - A member that lost its vote has applied the change, so it does not stand for election. The others still need its
//     vote, and it refuses if its log is longer.
//   - A new voter does not know that it is one, and does not stand. It refuses its vote because its log is longer.
//   - A new voter knows that it is one, and its log is too short. An old voter with a longer log does not ask it.
//
// So every pre-vote and every answer to one names a committed entry. A member that has the same entry knows that
// everything up to it is committed, applies the change, and stands in the present configuration.
//
// This elects a leader if a majority of the present configuration lives, and a member that has applied the change and has
// a vote, or had one before the change:
//
//   - A quorum had the change when it was committed. It was one of the present configuration, of the previous one or of
//     both, and each of these shares a member with every majority of the present configuration. So of the voters that
//     live, the one with the most up-to-date log has the change, and the others may vote for it.
//   - It hears of the commit. If the member that has applied the change has a vote now, that member stands too, and asks
//     it. If it had one before, it is asked. Nobody would ask a member that never had one.
//
// A change returns to its caller when a majority has applied it, so from then on there is such a member. If there is
// none, the members elect a leader in the previous configuration, as in plain raft.
//
// It is safe because the entry named is one that raft has handed out to be applied, or the last one of a
// snapshot, with the term that raft gave it: it is committed, and by the log matching property (thesis section
// 3.5) a candidate with an entry of the same index and term has the same log up to there. The term must not
// come from the log on disk: while an append is in flight the log still has what that append replaces.

// hint adds a committed entry to a pre-vote, or to the answer to one. Every election begins with them.
func (r *Replica) hint(m *pb.Message) {
	if m.GetType() != pb.MsgPreVote && m.GetType() != pb.MsgPreVoteResp {
		return // before memory is taken for the entry: this runs for every append
	}
	if committed := r.acks.handed; committed.term != 0 {
		switch m.GetType() {
		case pb.MsgPreVote:
			m.Commit, m.RejectHint = &committed.index, &committed.term // LogTerm is that of the candidate's last entry
		case pb.MsgPreVoteResp:
			m.Commit, m.LogTerm, m.RejectHint = &committed.index, &committed.term, new(r.term)
		}
	}
}

// takeHint takes the commit index that came with a pre-vote or with the answer. It takes the way of an append without
// entries, for which raft compares the terms: one entry with the same index and term makes all before it the same.
// That ends a candidacy. So unless a vote was refused, the hint only counts while the log may have a change of the
// membership that is not known to be committed, and never for a candidate that has won its pre-votes.
//
// Raft answers the member that gave the hint as if it led. If it does lead this term by now, the answer is true: it
// acknowledges committed entries, which every leader has, and leaves when they are durable here. A rejection only has the
// leader send again what is not acknowledged. Any other member ignores both.
//
// The replica also takes over the term of that member. The entry may have been committed in a term that is new to this replica,
// and the leader of an earlier term may lack it. Late messages from that leader must count as those of a deposed one.
func (r *Replica) takeHint(m *pb.Message) {
	var term *uint64
	var theirs uint64 // the term of the member; 0 = unknown: earlier releases do not send it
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
	if m.GetCommit() <= status.GetCommit() || status.Lead != raft.None {
		return
	}
	_ = r.rn.Step(&pb.Message{Type: pb.MsgApp.Enum(), From: m.From, To: m.To, Term: new(max(status.GetTerm(), theirs)),
		Index: m.Commit, LogTerm: term, Commit: m.Commit})
	_ = r.rn.ForgetLeader() // the member that gave the hint does not lead
}

// changing reports whether the log has, or may have, a change of the membership that is not applied
// here. A joint configuration is half of one: raft puts the other half into the log by itself.
func (r *Replica) changing() bool {
	return !r.MembersSettled() || isJoint(r.members.state)
}
