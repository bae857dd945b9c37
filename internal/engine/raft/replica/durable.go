package replica

import (
	"cmp"

	pb "go.etcd.io/raft/v3/raftpb"
)

// mustBeDurable reports whether a message to a peer may be sent only when the log is durable.
//
//   - A vote request waits until the candidate's own term and vote are durable. Raft sends it immediately, so the
//     other voters could elect a candidate whose vote is not on disk. After a power failure, that leader would lose
//     its term and could be elected again in the same term. Two different entries could then have the same index
//     and term.
//   - The response to a quorum poll waits because it confirms that this member can persist entries (poll.go).
func mustBeDurable(m *pb.Message) bool {
	isPollResponse := m.GetType() == pb.MsgHeartbeatResp && pollID(m) != 0
	return m.GetType() == pb.MsgVote || isPollResponse
}

// sendAfterSync schedules messages for delivery once everything appended so far is durable.
func sendAfterSync(messages []*pb.Message, out *Ready) {
	if len(messages) == 0 {
		return
	}
	if out.Append == nil {
		out.Append = &Append{} // the log handles it after all earlier appends
	}
	out.Append.Sync = true
	out.Append.Responses = append(out.Append.Responses, messages...)
}

// syncCommit persists the commit index when a membership change commits. Ready returns no entries to apply until
// that index is durable.
//
// After a crash, a replica uses the last configuration covered by its persisted commit index. An operator may shut
// down a removed member as soon as the removal is applied. If the group had two voters and the remaining voter
// restarted with the old configuration, it could never win an election.
//
// A heartbeat response addressed to this replica signals that the fsync has completed; see Ack.
func (r *Replica) syncCommit(out *Ready) {
	r.members.unsyncedChanges++
	sendAfterSync([]*pb.Message{{Type: pb.MsgHeartbeatResp.Enum(), From: new(r.config.ID),
		To: new(r.config.ID)}}, out)
	if out.Append.State == nil {
		out.Append.State = &pb.HardState{Term: new(r.term), Commit: new(r.commit),
			Vote: new(r.rn.BasicStatus().GetVote())}
	}
}

// saveCommitWithNextSync postpones persisting a new commit index until an Append needs an fsync anyway. This is safe
// because the leader resends the commit index after a crash (Raft thesis, section 3.8).
func (r *Replica) saveCommitWithNextSync(out *Ready) {
	a := out.Append
	switch {
	case a == nil:
	case a.Sync:
		a.State, r.unsaved = cmp.Or(a.State, r.unsaved), nil
	default:
		r.unsaved, a.State = cmp.Or(a.State, r.unsaved), nil
		if len(a.Responses) == 0 {
			out.Append = nil
		}
	}
}
