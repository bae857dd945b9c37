package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// responders are members whose answers the leader has needed, the last one first.
//
// Raft asks every member, and the quickest majority counts. That is right on an idle machine. On a busy one the late
// answers take time from other work. So a round that many reads share first goes only to the last responders, as few as
// make a majority with the leader. If one of them does not answer, the others are asked with the next Flush or tick,
// and are the responders from then on. Raft still confirms the round only when a majority has answered.
type responders []uint64

// note makes a member the first responder.
func (w *responders) note(id uint64) {
	if len(*w) > 0 && (*w)[0] == id {
		return
	}
	*w = slices.DeleteFunc(*w, func(other uint64) bool { return other == id })
	*w = slices.Insert(*w, 0, id)
}

// suffice reports whether a majority of the voters answers without this member.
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

// crowdedReads is how many reads make a round one that asks as few members as do.
const crowdedReads = 8

// noteRound takes the answer to a round of reads.
func (r *Replica) noteRound(m *pb.Message) {
	if m.GetType() == pb.MsgHeartbeatResp && len(m.GetContext()) > 0 {
		r.reads.responders.note(m.GetFrom())
	}
}

// spares reports whether a heartbeat is the question of a round that does without the answer.
func (r *Replica) spares(m *pb.Message) bool {
	return r.role == raft.StateLeader && len(r.reads.current) >= crowdedReads && r.reads.ticks == 0 &&
		len(m.GetContext()) > 0 && !isJoint(r.members.state) &&
		r.reads.responders.suffice(r.members.state.GetVoters(), m.GetTo())
}
