package replica

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A replica that starts with an empty log does not vote until a leader's snapshot is durable in it. It may have lost
// an earlier log under the same id, and a lagging member may not know that. It would grant its vote to any log,
// however short.
//
// This only withholds answers, as a lost message does, so it is safe.

var errEmpty = errors.New("this replica has no log yet")

// rejectIfEmpty returns an error for messages that an empty replica must not act on: those of elections, and the poll
// before a membership change (poll.go). The change relies on the members that answer the poll to elect later leaders.
func (r *Replica) rejectIfEmpty(m *pb.Message) error {
	if !r.empty {
		return nil
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote, pb.MsgTimeoutNow:
		return errEmpty
	case pb.MsgHeartbeat:
		if pollID(m) != 0 {
			return errEmpty
		}
	}
	return nil
}
