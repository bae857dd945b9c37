package replica

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// deferred holds messages until the next Flush or tick, because a later message may supersede them. This is safe:
// raft tolerates delayed, lost and reordered messages (Raft thesis, section 3.3), and within a term a later message
// never has an older commit index or ReadIndex request. Three kinds of messages are deferred:
//
//   - An append with only a newer commit index. Raft sends one to each peer whenever an entry commits, and each costs
//     a response. Under load the next entry soon carries the index, and heartbeats do too. See watched for an exception.
//   - The heartbeat of a read round, to a member whose response is not needed (see responders).
//   - New entries for such a member while many groups write (see busy). The later message includes them.
type deferred struct {
	messages []*pb.Message // at most one of a type for each peer
}

// tryDefer buffers m if it can be delayed, and reports whether it did. An append or a deferrable heartbeat always
// supersedes the buffered message of the same type to the same peer, even if m itself is sent immediately.
func (r *Replica) tryDefer(m *pb.Message) bool {
	isOptionalHeartbeat := m.GetType() == pb.MsgHeartbeat && r.roundCanSkip(m)
	if m.GetType() != pb.MsgApp && !isOptionalHeartbeat {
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

// HasDeferredMessages reports whether there are deferred messages for Flush to send.
func (r *Replica) HasDeferredMessages() bool { return len(r.deferred.messages) > 0 }

// Flush puts the deferred messages into the next Ready.
func (r *Replica) Flush() {
	r.out.Messages = append(r.out.Messages, r.deferred.messages...)
	clear(r.deferred.messages)
	r.deferred.messages = r.deferred.messages[:0]
}
