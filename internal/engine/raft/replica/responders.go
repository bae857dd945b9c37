package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// responders are the members whose answers the leader has needed, the most recent first.
//
// Raft asks every member, and the quickest majority counts. That is right on an idle machine, but on a busy one the
// late answers take time from other work. So a round with many reads first goes only to the most recent responders,
// as few as make a majority with the leader. If one of them does not answer, the other members are asked at the next
// Flush or tick, and become the responders. Raft still confirms the round only when a majority has answered.
type responders []uint64

// moveToFront makes a member the first responder.
func (w *responders) moveToFront(id uint64) {
	if len(*w) > 0 && (*w)[0] == id {
		return
	}
	*w = slices.DeleteFunc(*w, func(other uint64) bool { return other == id })
	*w = slices.Insert(*w, 0, id)
}

// suffice reports whether the leader and the most recent responders make a majority that does not include without.
func (w responders) suffice(voters []uint64, without uint64) bool {
	needed := len(voters) / 2
	for _, id := range w {
		if needed > 0 && slices.Contains(voters, id) {
			if id == without {
				return false
			}
			needed--
		}
	}
	return needed == 0
}

// manyReads is the number of reads from which a round asks only the responders.
const manyReads = 8

// recordResponder makes the sender of m the first responder, if m answers a read round.
func (r *Replica) recordResponder(m *pb.Message) {
	if m.GetType() == pb.MsgHeartbeatResp && len(m.GetContext()) > 0 {
		r.reads.responders.moveToFront(m.GetFrom())
	}
}

// roundCanSkip reports whether m is the heartbeat of a read round that does not need this member's answer.
func (r *Replica) roundCanSkip(m *pb.Message) bool {
	open := r.reads.open
	return r.role == raft.StateLeader && len(open) == 1 && len(open[0].reads) >= manyReads && open[0].ticks == 0 &&
		len(m.GetContext()) > 0 && !isJoint(r.members.state) &&
		r.reads.responders.suffice(r.members.state.GetVoters(), m.GetTo())
}
