package replica

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// deferred has messages that wait for the next Flush or tick, because a later message may replace them. Raft
// tolerates late, lost and reordered messages (thesis section 3.3): it resends what is not answered. Within a term,
// the later message has at least the same commit index and the same read round. Three kinds are deferred:
//
//   - An append with only a newer commit index. Raft sends one to each peer whenever an entry commits, and each costs
//     a response. Under load the next entry soon carries the index, and heartbeats do too.
//   - The heartbeat of a read round, to a member whose response is not needed (see responders).
//   - New entries for such a member while many groups write (see busy). The later message includes them.
type deferred struct {
	messages []*pb.Message // at most one of a type for each peer
}

// defers keeps m for later if it can wait, and reports whether it did. Either way, an m of these kinds replaces the
// deferred message of its type to the same peer.
func (r *Replica) tryDefer(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp && (m.GetType() != pb.MsgHeartbeat || !r.roundCanSkip(m)) {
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

// Holding reports whether there are deferred messages for Flush to send.
func (r *Replica) Holding() bool { return len(r.deferred.messages) > 0 }

// Flush puts the deferred messages into the next Ready.
func (r *Replica) Flush() {
	r.out.Messages = append(r.out.Messages, r.deferred.messages...)
	clear(r.deferred.messages)
	r.deferred.messages = r.deferred.messages[:0]
}
