package replica

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// The commit index of a heartbeat is at most what the leader knows this replica to have (Match, see sendHeartbeat of
// raft). So raft's followers take it without a look at their logs (handleHeartbeat). But a disk may have lost what this
// replica has acknowledged, and what that had replaced is in the log again: entries that were never committed. If the log is
// long enough the replica would apply these.
//
// So a commit index is only taken from a heartbeat when the last entry of the log is of the leader's term. Then both logs
// are the same up to there (Log Matching, thesis section 3.5). Until then the leader has something to send, and raft compares
// the logs before it takes the commit index of an append.
//
// A leader never sends an acknowledged entry again (MaybeDecrTo). So a replica that has lost one would refuse all further
// appends. It can prove the loss: up to the highest commit index that heartbeats have named, its log must match every append.

// takeTold returns what raft is to see of a message. Of a heartbeat it notes what the leader counts on.
func (r *Replica) takeTold(m *pb.Message) *pb.Message {
	if m.GetType() != pb.MsgHeartbeat || m.GetTerm() < max(r.term, r.told.term) {
		return m
	}
	if m.GetTerm() != r.told.term {
		r.told = position{term: m.GetTerm()}
	}
	r.told.index = max(r.told.index, m.GetCommit())
	if m.GetCommit() <= r.commit || m.GetTerm() == r.terms.last() {
		return m
	}
	return &pb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term, Commit: new(r.commit), Context: m.Context}
}

// checkTold returns an error for an append that proves the log to lack what the leader counts on.
func (r *Replica) checkTold(m *pb.Message) error {
	if m.GetType() != pb.MsgApp || m.GetTerm() != r.told.term || m.GetIndex() > r.told.index ||
		m.GetTerm() < r.rn.BasicStatus().GetTerm() { // a later leader may have replaced what this one counts on
		return nil
	}
	ours, denied := r.terms.denies(position{m.GetIndex(), m.GetLogTerm()})
	if !denied {
		return nil
	}
	r.fault = ErrLogLost
	return fmt.Errorf("%w: group %d: entry %d is of term %d here and of term %d at node %d, which knows this node to have had it: %w",
		ErrRefused, r.config.Group, ours.index, ours.term, m.GetLogTerm(), lifeid.Member(m.GetFrom()), ErrLogLost)
}
