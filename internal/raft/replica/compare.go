package replica

import (
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// Raft rests on a leader having every committed entry (Leader Completeness, thesis section 3.6.3), and its
// followers do not check that: an append or a snapshot that begins before a follower's commit index is answered
// with that index, and the leader takes the answer for an acknowledgement of so many entries of its own.
//
// When a disk has lost entries that it had synced, and the node did not notice, a leader may lack what a follower
// has committed. So a follower compares what a leader names up to its own commit index:
//
//   - An entry of another term at the same index proves that committed entries are missing at the leader. The
//     replica stops with ErrLeaderLacks and acknowledges nothing.
//   - While the entries are the same and end before the commit index, it acknowledges only those that the leader
//     has named. The leader sends the next ones then, and these are compared too.
//
// Such an acknowledgement names the term of the leader, which raft may not have adopted yet. That breaks no promise: the
// entries are committed, so no other leader replaces them. And they are of earlier terms, because this log has no entry of
// the leader's term. So the leader commits none of them by counting acknowledgements (section 3.6.2).
//
// A snapshot that reaches beyond the commit index would replace the log unseen, so the leader sends along where in
// its log the terms begin (history.go).
//
// It does so only until its log has an entry that the leader has written in its own term, which is the first one of
// every leader. From then on the two logs are the same up to there (Log Matching, section 3.5), and everything that
// was committed before is in that part. So the entries of a leader that is established are not looked at.

// ErrLeaderLacks: the leader does not have entries that this replica knows to be committed.
var ErrLeaderLacks = errors.New("replica: the leader lacks entries that this node knows to be committed: " +
	"a disk has lost them, and this node may have the only copy; keep its data directory")

// comparesItself takes an append or a snapshot that raft would answer without a look at it. It reports false when
// raft is to have the message.
func (r *Replica) comparesItself(m *pb.Message) (bool, error) {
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
		if ours, denied := r.terms.denies(theirs); denied && theirs.index <= r.commit {
			r.fault = fmt.Errorf("%w (group %d, entry %d is of term %d here, and entry %d of term %d at node %d, which "+
				"leads term %d; committed up to %d)", ErrLeaderLacks, r.config.Group, ours.index, ours.term, theirs.index,
				theirs.term, lifeid.Member(m.GetFrom()), m.GetTerm(), r.commit)
			return true, fmt.Errorf("%w: %w", ErrRefused, r.fault)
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

// answerCompared has the answers to such messages leave when the log is durable, as raft's own do. Entries that are
// committed may still be on their way to the disk, in an append or covered by a snapshot. What they replace there was
// never committed: a power cut brings it back, and a leader that had the answer would call it committed.
func (r *Replica) answerCompared(out *Ready) {
	sendDurably(r.compared, out)
	r.compared = nil
}

// namedBy returns the positions of the leader's log that a message tells, in their order. The history that comes
// with a snapshot tells that of the entry at committed, unless that is too old.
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
