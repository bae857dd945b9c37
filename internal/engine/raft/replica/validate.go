package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// ErrRejected is wrapped by the error that Step returns for a message that fails validation.
var ErrRejected = errors.New("replica: message rejected")

// ErrLogLost means that a leader's message proves that this replica has lost entries that it acknowledged, although
// the log showed no corruption. The replica must not participate in the group with this log.
var ErrLogLost = errors.New("replica: this node's log lacks entries that it has acknowledged: the disk lost data, " +
	"or the data directory was replaced with an older copy")

// validate checks a message before it is passed to raft. Raft trusts its input, so validate rejects messages that
// could break it: a wrong sender, a missing term, noncontiguous entries, or a commit index beyond the log.
func (r *Replica) validate(from uint64, m *pb.Message) error {
	err := checkEnvelope(r.config.ID, from, m)
	if err == nil {
		err = r.rejectIfEmpty(m)
	}
	if err != nil {
		return fmt.Errorf("%w: group %d: %v from node %d: %w", ErrRejected, r.config.Group,
			m.GetType(), replicaid.Member(from), err)
	}
	// If this replica was leader in the same term before a power failure, a delayed response may acknowledge entries
	// that the replica has lost.
	if m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetTerm() == r.term && r.role == raft.StateLeader &&
		m.GetIndex() > r.last {
		return fmt.Errorf("%w: group %d: node %d acknowledged entry %d, but this leader's log ends at %d: %w", ErrRejected,
			r.config.Group, replicaid.Member(from), m.GetIndex(), r.last, ErrLeaderMissingEntries)
	}
	// The leader caps the commit index of a heartbeat at what this replica has acknowledged as durable. So a commit
	// index beyond the log proves lost entries. Raft would panic.
	if m.GetType() == pb.MsgHeartbeat && m.GetCommit() > r.last && m.GetTerm() >= r.term {
		r.fault = ErrLogLost
		return fmt.Errorf("%w: group %d: commit index %d from node %d is beyond the last index %d: %w",
			ErrRejected, r.config.Group, m.GetCommit(), replicaid.Member(from), r.last, ErrLogLost)
	}
	return r.checkAckedEntries(m)
}

func checkEnvelope(self, from uint64, m *pb.Message) error {
	if !isNetworkMessage(m.GetType()) {
		return errors.New("message type not allowed from a peer")
	}
	if m.GetTo() != self {
		return fmt.Errorf("addressed to node %d", replicaid.Member(m.GetTo()))
	}
	if m.GetFrom() != from || raft.IsLocalMsgTarget(from) || from == self {
		return fmt.Errorf("invalid sender: node %d", replicaid.Member(m.GetFrom()))
	}
	switch isRead := m.GetType() == pb.MsgReadIndex; {
	case m.GetTerm() == 0 && !isRead:
		return errors.New("missing term")
	case m.GetTerm() != 0 && isRead: // raft would panic when it forwards the message
		return errors.New("unexpected term")
	}
	if m.GetType() == pb.MsgHeartbeatResp && len(m.GetContext()) != 0 && len(m.GetContext()) != 8 {
		return fmt.Errorf("invalid context length %d", len(m.GetContext()))
	}
	if m.GetType() == pb.MsgReadIndex || m.GetType() == pb.MsgReadIndexResp {
		if len(m.GetEntries()) != 1 {
			return fmt.Errorf("got %d entries, want 1", len(m.GetEntries()))
		}
		return nil
	}
	return checkEntries(m)
}

func checkEntries(m *pb.Message) error {
	if m.GetType() != pb.MsgApp {
		if len(m.GetEntries()) != 0 {
			return errors.New("unexpected entries")
		}
		if m.GetType() == pb.MsgSnap {
			return checkSnapshot(m)
		}
		return nil
	}
	term := m.GetLogTerm()
	for i, e := range m.GetEntries() {
		if e.GetIndex() != m.GetIndex()+1+uint64(i) {
			return fmt.Errorf("got entry index %d, want %d", e.GetIndex(),
				m.GetIndex()+1+uint64(i))
		}
		if e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
			return fmt.Errorf("entry %d has term %d, want %d to %d", e.GetIndex(),
				e.GetTerm(), term, m.GetTerm())
		}
		term = e.GetTerm()
	}
	return nil
}

func checkSnapshot(m *pb.Message) error {
	if raft.IsEmptySnap(m.GetSnapshot()) {
		return errors.New("missing snapshot")
	}
	meta := m.GetSnapshot().GetMetadata()
	if meta.GetTerm() == 0 || meta.GetTerm() > m.GetTerm() {
		return fmt.Errorf("invalid snapshot term %d in a message with term %d", meta.GetTerm(), m.GetTerm())
	}
	members := meta.GetConfState()
	if len(members.GetVoters()) == 0 {
		return errors.New("snapshot has no voters")
	}
	if now, err := trackerOf(members); err != nil || now.ConfState().Equivalent(members) != nil { // raft would panic
		return fmt.Errorf("snapshot has an invalid configuration: %v", members)
	}
	return nil
}

// isNetworkMessage reports whether peers may send messages of type t. MsgProp is excluded because package drive
// forwards commands in its own frames, which get a reply. MsgTransferLeader is excluded because its From is the
// transferee, not the sender.
func isNetworkMessage(t pb.MessageType) bool {
	switch t {
	case pb.MsgApp, pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp,
		pb.MsgSnap, pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgTimeoutNow, pb.MsgReadIndex,
		pb.MsgReadIndexResp:
		return true
	}
	return false
}
