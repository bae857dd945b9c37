package replica

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A replica that starts with an empty log does not vote until it has persisted a snapshot from a leader. It may
// have lost an earlier log under the same ID, and would otherwise vote for a candidate that lacks committed
// entries.
//
// Ignoring vote requests is safe, because it is equivalent to message loss. It can cost liveness, though: a
// voter that starts late may be needed to elect the leader that would send the snapshot. So with
// Config.VotesWhileEmpty the replica votes, as in unmodified raft.

var errEmpty = errors.New("this replica has no log yet")

// rejectIfEmpty returns an error for messages that an empty replica must ignore: election messages, and the quorum
// poll before a membership change (poll.go). A member that responds to the poll must be able to vote.
func (r *Replica) rejectIfEmpty(m *pb.Message) error {
	if !r.empty {
		return nil
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote:
		if !r.config.VotesWhileEmpty {
			return errEmpty
		}
	case pb.MsgTimeoutNow:
		return errEmpty
	case pb.MsgHeartbeat:
		if pollID(m) != 0 {
			return errEmpty
		}
	}
	return nil
}
