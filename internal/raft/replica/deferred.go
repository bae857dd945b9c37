package replica

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// deferred is messages that wait until Flush or the next tick, because a later message may replace them. Raft is safe
// when messages are late, lost or in another order (thesis section 3.3), because it repeats what is not answered. In
// the same term the later message has a commit index, or a position of read rounds, that is at least as high.
//
//   - A message that brings nothing but a newer commit index: raft sends one to each peer whenever an
//     entry commits, and each costs an answer. Under load the next entry soon carries the index, and heartbeats do too.
//   - The question of a round of reads to a member whose answer is not needed: see responders.
//   - New entries for such a member while many groups write: see busy. The later message takes them along.
type deferred struct {
	messages []*pb.Message // at most one of a type for each peer
}

// defers reports whether m is not to be sent now. It takes the place of one that is held back.
func (r *Replica) defers(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp && (m.GetType() != pb.MsgHeartbeat || !r.spares(m)) {
		return false
	}
	held := slices.IndexFunc(r.deferred.messages, func(other *pb.Message) bool {
		return other.GetTo() == m.GetTo() && other.GetType() == m.GetType()
	})
	if held >= 0 {
		prepend(m, r.deferred.messages[held])
		r.deferred.messages = slices.Delete(r.deferred.messages, held, held+1)
	}
	if len(m.Entries) > 0 && !r.collects(m) {
		return false
	}
	r.deferred.messages = append(r.deferred.messages, m)
	return true
}

// Holding reports whether messages are held back that Flush would send.
func (r *Replica) Holding() bool { return len(r.deferred.messages) > 0 }

// Flush puts what is held back into the next Ready.
func (r *Replica) Flush() {
	r.out.Messages = append(r.out.Messages, r.deferred.messages...)
	clear(r.deferred.messages)
	r.deferred.messages = r.deferred.messages[:0]
}
