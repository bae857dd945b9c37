package replica

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Raft relies on a leader having every committed entry (Leader Completeness, thesis section 3.6.3), and its followers
// do not check that. A follower answers an append or a snapshot that starts below its commit index with that commit
// index, and the leader counts the answer as an acknowledgement of its own entries up to there.
//
// If a disk has lost synced entries and its node did not notice, a leader may lack entries that a follower has
// committed. So a follower compares the leader's entries with its own, up to its commit index:
//
//   - A different term at the same index proves that the leader lacks committed entries. The replica stops with
//     ErrLeaderMissingEntries and acknowledges nothing.
//   - If the entries match but end below the commit index, the replica acknowledges only the entries in the message.
//     The leader then sends the next ones, which are compared too.
//
// Such an acknowledgement carries the leader's term, which raft may not have adopted yet. That is safe. The entries
// are committed, so no other leader replaces them. They are also of earlier terms, because this log has no entry of
// the leader's term, so the leader commits none of them by counting acknowledgements (section 3.6.2).
//
// A snapshot beyond the commit index would replace the log without any comparison. So the leader sends with it the
// index at which each term starts in its log (history.go).
//
// A follower compares only until its log has an entry of the leader's term; every leader starts its term with one.
// Both logs are then identical up to that entry (Log Matching, section 3.5), which covers everything committed
// earlier. So the messages of an established leader need no comparison.

// ErrLeaderMissingEntries: the leader does not have entries that this replica knows to be committed.
var ErrLeaderMissingEntries = errcode.AheadOfLeader.Errorf("replica: the leader lacks entries that this node has committed: " +
	"a disk has lost data, and this node may have the only copy; keep its data directory")

// compareWithLeader checks an append or a snapshot against the entries that are committed here. It reports true if it
// has handled the message, and false if raft should get it.
func (r *Replica) compareWithLeader(m *pb.Message) (bool, error) {
	switch m.GetType() {
	case pb.MsgApp, pb.MsgSnap:
	default:
		return false, nil
	}
	if m.GetTerm() == r.terms.last() || m.GetTerm() < r.term {
		return false, nil
	}
	status := r.rn.BasicStatus()
	if m.GetTerm() < status.GetTerm() {
		return false, nil // raft ignores it
	}
	named := namedBy(m, r.commit)
	for _, theirs := range named {
		if ours, denied := r.terms.contradicts(theirs); denied && theirs.index <= r.commit {
			r.fault = fmt.Errorf("%w (group %d: local entry %d has term %d, but entry %d has term %d on node %d, the leader "+
				"of term %d; commit index %d)", ErrLeaderMissingEntries, r.config.Group, ours.index, ours.term, theirs.index,
				theirs.term, replicaid.Member(m.GetFrom()), m.GetTerm(), r.commit)
			return true, fmt.Errorf("%w: %w", ErrRejected, r.fault)
		}
	}
	first, last := named[0].index, named[len(named)-1].index
	switch {
	case first >= status.GetCommit():
		return false, nil // raft compares
	case r.commit < status.GetCommit():
		return true, nil // too early to tell: the message counts as lost, and the leader sends it again
	case last >= r.commit:
		return false, nil // the leader has what is committed, and raft answers so
	}
	r.compared = append(r.compared, &pb.Message{Type: pb.MsgAppResp.Enum(), From: m.To, To: m.From,
		Term: m.Term, Index: &last})
	return true, nil
}

// sendComparisonResponses sends the responses of compareWithLeader when the log is durable, as raft does with its own.
// Committed entries may still be on their way to the disk, in an append or a snapshot, and the disk may still have
// the uncommitted entries that they replace. A power cut would bring those back, and a leader that had the
// acknowledgement would declare them committed.
func (r *Replica) sendComparisonResponses(out *Ready) {
	sendAfterSync(r.compared, out)
	r.compared = nil
}

// namedBy returns the index and term of each of the leader's entries that m names. An append names them in order. A
// snapshot names its last entry, and then the entry at committed if the history in the message reaches back that far.
func namedBy(m *pb.Message, committed uint64) (named []position) {
	if m.GetType() == pb.MsgSnap {
		meta := m.GetSnapshot().GetMetadata()
		named = append(named, position{meta.GetIndex(), meta.GetTerm()})
		if term := decodeHistory(m.GetContext()).at(committed); term != 0 {
			named = append(named, position{committed, term})
		}
		return named
	}
	named = append(named, position{m.GetIndex(), m.GetLogTerm()})
	for _, e := range m.GetEntries() {
		named = append(named, position{e.GetIndex(), e.GetTerm()})
	}
	return named
}
