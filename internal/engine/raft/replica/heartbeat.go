package replica

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// The commit index of a heartbeat is at most what the leader knows this replica to have (Match, see raft's
// sendHeartbeat). So raft's followers adopt it without checking their logs (handleHeartbeat). But a disk may have
// lost acknowledged entries, and have the uncommitted entries again that those had replaced. If that log is long
// enough, the replica would apply them.
//
// So the replica adopts the commit index of a heartbeat only if its last entry is of the leader's term. Both logs are
// then identical up to that entry (Log Matching, thesis section 3.5). Until then the leader still has entries to
// send, and raft compares the logs before it adopts the commit index of an append.
//
// A leader never resends an acknowledged entry (MaybeDecrTo), so a replica that has lost one would reject all further
// appends. The replica can detect this: its log must match every append that starts at or below the highest commit
// index of the leader's heartbeats.

// limitHeartbeatCommit returns the message for raft. For a heartbeat it records the commit index, and returns a copy
// with the replica's own commit index unless the log is known to match the leader's.
func (r *Replica) limitHeartbeatCommit(m *pb.Message) *pb.Message {
	if m.GetType() != pb.MsgHeartbeat || m.GetTerm() < max(r.term, r.heartbeatCommit.term) {
		return m
	}
	if m.GetTerm() != r.heartbeatCommit.term {
		r.heartbeatCommit = position{term: m.GetTerm()}
	}
	r.heartbeatCommit.index = max(r.heartbeatCommit.index, m.GetCommit())
	if m.GetCommit() <= r.commit || m.GetTerm() == r.terms.last() {
		return m
	}
	return &pb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term, Commit: new(r.commit), Context: m.Context}
}

// checkAckedEntries returns ErrLogLost if m is an append that proves that this log has lost acknowledged entries.
func (r *Replica) checkAckedEntries(m *pb.Message) error {
	if m.GetType() != pb.MsgApp || m.GetTerm() != r.heartbeatCommit.term || m.GetIndex() > r.heartbeatCommit.index ||
		m.GetTerm() < r.rn.BasicStatus().GetTerm() { // a later leader may have replaced those entries
		return nil
	}
	ours, denied := r.terms.contradicts(position{m.GetIndex(), m.GetLogTerm()})
	if !denied {
		return nil
	}
	r.fault = ErrLogLost
	return fmt.Errorf("%w: group %d: acknowledged entry %d has term %d locally, but term %d on node %d: %w",
		ErrRejected, r.config.Group, ours.index, ours.term, m.GetLogTerm(), replicaid.Member(m.GetFrom()), ErrLogLost)
}
