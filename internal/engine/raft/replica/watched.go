package replica

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// watched exempts followers that serve watches from the delay of the commit index (see deferred). Their watchers see an entry only
// after the follower has learned that it is committed.
//
// Such a follower marks each MsgAppResp with a context, which raft ignores. The mark only makes the leader send
// a message sooner, as plain raft does. A lost or outdated mark therefore affects latency, but not safety or liveness.
type watched struct {
	// on is set while this replica has watchers.
	on bool
	// followers lists the members whose latest MsgAppResp to this leader was marked.
	followers []uint64
}

// watchedMark is the context of a marked MsgAppResp.
const watchedMark = 'w'

// SetWatched tells the replica whether clients of this node watch the group.
func (r *Replica) SetWatched(on bool) { r.watched.on = on }

// markIfWatched adds the mark to a response that this replica sends.
func (r *Replica) markIfWatched(m *pb.Message) {
	if r.watched.on && m.GetType() == pb.MsgAppResp && m.GetTo() != r.config.ID {
		m.Context = []byte{watchedMark}
	}
}

// recordWatched notes whether the sender of a MsgAppResp has watchers.
func (r *Replica) recordWatched(m *pb.Message) {
	if m.GetType() != pb.MsgAppResp {
		return
	}
	w := &r.watched
	w.followers = slices.DeleteFunc(w.followers, func(id uint64) bool { return id == m.GetFrom() })
	if slices.Equal(m.GetContext(), []byte{watchedMark}) {
		w.followers = append(w.followers, m.GetFrom())
	}
}

// FlushWatched is like Flush, but only for the messages to followers that have watchers. It does nothing if commands are queued,
// because their entry will soon carry the commit index, or while many groups write (see busy).
func (r *Replica) FlushWatched() {
	if len(r.watched.followers) == 0 || len(r.queue) > 0 || r.busy.on {
		return
	}
	kept := r.deferred.messages[:0]
	for _, m := range r.deferred.messages {
		if m.GetType() == pb.MsgApp && slices.Contains(r.watched.followers, m.GetTo()) {
			r.out.Messages = append(r.out.Messages, m)
		} else {
			kept = append(kept, m)
		}
	}
	clear(r.deferred.messages[len(kept):])
	r.deferred.messages = kept
}
