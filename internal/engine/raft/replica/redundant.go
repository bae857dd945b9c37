package replica

import (
	pb "go.etcd.io/raft/v3/raftpb"
)

// redundant holds the state for omitting two kinds of messages while many groups write (see busy). In a group that writes about
// once per tick, they are half of all messages. Omitting a message is safe, because raft tolerates message loss (Raft thesis,
// section 3.3). The methods below explain why it also preserves liveness.
type redundant struct {
	// lastAtTick and lastAtPreviousTick are the values of Replica.last at the two most recent ticks.
	lastAtTick, lastAtPreviousTick uint64
	// acked is the index and the leader's term of the most recent acknowledgement that this follower has queued.
	acked position
}

func (r *redundant) tick(last uint64) { r.lastAtPreviousTick, r.lastAtTick = r.lastAtTick, last }

// isRedundantHeartbeat reports whether m is a periodic heartbeat to a follower that has acknowledged an entry appended since
// the previous tick. (A heartbeat's commit index never exceeds the follower's match index.) That exchange has reset the
// follower's election timer and counts for CheckQuorum, and raft sends the commit index in an append. If replication stops for
// any reason, the next heartbeat is sent.
//
// The longest silence grows by one tick, so heartbeats are omitted only if the election timeout is much longer than that.
func (r *Replica) isRedundantHeartbeat(m *pb.Message) bool {
	isPeriodic := m.GetType() == pb.MsgHeartbeat && len(m.GetContext()) == 0
	hasSlack := r.config.ElectionTicks >= 4*(r.config.HeartbeatTicks+1)
	return r.busy.on && isPeriodic && hasSlack && m.GetCommit() > r.redundant.lastAtPreviousTick
}

// omitRepeatedAck removes the response to an append that has only advanced the commit index, if the response repeats the
// previous acknowledgement. The leader needs such a response only if the previous one was lost, or if it is probing this
// follower. In both cases it sends another append after each heartbeat. The commit index cannot keep advancing without new
// entries, so one of those appends gets a response.
func (r *Replica) omitRepeatedAck(a *Append) {
	onlyCommitChanged := a.State != nil && !a.Sync
	kept := a.Responses[:0]
	for _, m := range a.Responses {
		if m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetTo() != r.config.ID {
			acked := position{m.GetIndex(), m.GetTerm()}
			if r.busy.on && onlyCommitChanged && acked == r.redundant.acked {
				continue
			}
			r.redundant.acked = acked
		}
		kept = append(kept, m)
	}
	a.Responses = kept
}
