package replica

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A replica that begins with an empty log gives no vote until a leader's snapshot is durable in it. It may stand in for a log that
// was lost under the same id, and a member that lags may not know that. Its vote would go to any log, however short.
//
// This only withholds answers, as a lost message does, so it is safe.

var errEmpty = errors.New("this replica has no log yet")

// refuseEmpty keeps from an empty replica what it must not answer: requests for its vote, and the question before a change of the
// membership (poll.go). The change counts on the members that answer it to elect leaders from then on.
func (r *Replica) refuseEmpty(m *pb.Message) error {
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
