package replica

import (
	"cmp"

	pb "go.etcd.io/raft/v3/raftpb"
)

// mustBeDurable reports whether a message to a peer may be sent only when the log is durable.
//
//   - A vote request waits for the candidate's own term and vote. Raft sends it at once, so the other voters could
//     elect a candidate whose vote is not on disk. After a power cut that leader would not remember its term, the
//     same voters would elect it again in that term, and two different entries would have the same index and term.
//   - The answer to a poll waits because it says that this member can commit entries (poll.go).
func mustBeDurable(m *pb.Message) bool {
	return m.GetType() == pb.MsgVote || m.GetType() == pb.MsgHeartbeatResp && pollID(m) != 0
}

// sendAfterSync adds messages to out that are delivered when everything appended so far is durable.
func sendAfterSync(late []*pb.Message, out *Ready) {
	if len(late) == 0 {
		return
	}
	if out.Append == nil {
		out.Append = &Append{} // the log handles it after all earlier appends
	}
	out.Append.Sync = true
	out.Append.Responses = append(out.Append.Responses, late...)
}

// syncCommit persists the commit index when a membership change is committed. Until that is durable, Ready hands out
// nothing to be applied.
//
// After a crash a replica uses the last configuration that its log knows to be committed. An operator who sees a
// removal applied may switch the removed member off. If the other of two voters then restarted with the previous
// configuration, it could never be elected again.
//
// The replica learns that the commit index is durable from a heartbeat response to itself, as in a poll.
func (r *Replica) syncCommit(out *Ready) {
	r.members.unsyncedChanges++
	sendAfterSync([]*pb.Message{{Type: pb.MsgHeartbeatResp.Enum(), From: new(r.config.ID),
		To: new(r.config.ID)}}, out)
	if out.Append.State == nil {
		out.Append.State = &pb.HardState{Term: new(r.term), Commit: new(r.commit),
			Vote: new(r.rn.BasicStatus().GetVote())}
	}
}

// piggybackCommit saves a new commit index with the next Append that needs a sync anyway. The commit index alone is
// not worth a sync: after a crash the leader sends it again (thesis section 3.8).
func (r *Replica) piggybackCommit(out *Ready) {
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
