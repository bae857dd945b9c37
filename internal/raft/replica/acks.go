package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// acks tracks the acknowledgements that a replica expects from its log and its state machine. Most of them only tell
// raft how far the two have come. The caller may keep those until the next event or tick: to raft that looks like a
// slower write.
type acks struct {
	stable   uint64   // index of the last entry that is acknowledged as durable
	handed   position // the newest entry handed out to be applied, or the last of a snapshot; it is committed
	applying int      // bytes of entries handed out and not acknowledged as applied
	applied  uint64   // index of the last entry that is acknowledged as applied, or in a snapshot that was restored
}

// applyingMax is how many bytes may be handed out to be applied before their acknowledgement is needed at once. At
// maxApplyBytes raft stops handing out entries.
const applyingMax = maxApplyBytes / 4

const maxApplyBytes = 16 << 20

func (a *acks) handOutAppend(entries []*pb.Entry) {
	if len(entries) > 0 {
		a.stable = min(a.stable, entries[0].GetIndex()-1)
	}
}

func (a *acks) handOutApply(entries []*pb.Entry) {
	for _, e := range entries {
		a.handed = position{e.GetIndex(), e.GetTerm()}
		a.applying += len(e.GetData())
	}
}

// record notes an acknowledgement. term and terms describe the replica and its log now. Like raft, it ignores an
// append that was made in an earlier term, and an entry that has been replaced since, because the replacement may not
// be durable yet.
func (a *acks) record(m *pb.Message, term uint64, terms history) {
	switch m.GetType() {
	case pb.MsgStorageAppendResp:
		if m.GetTerm() == term {
			a.stable = max(a.stable, m.GetSnapshot().GetMetadata().GetIndex())
			if terms.at(m.GetIndex()) == m.GetLogTerm() {
				a.stable = max(a.stable, m.GetIndex())
			}
		}
		a.applied = max(a.applied, m.GetSnapshot().GetMetadata().GetIndex())
	case pb.MsgStorageApplyResp:
		for _, e := range m.GetEntries() {
			a.applying -= len(e.GetData())
		}
		a.applied = max(a.applied, lastIndexOf(m.GetEntries()))
	}
}

// AppliedUpTo returns the index of the last entry that raft knows to be applied. Before an election raft reads the
// entries after it, and panics if they were compacted.
func (r *Replica) AppliedUpTo() uint64 { return r.acks.applied }

// awaitsAppended reports whether the acknowledgement of an append may have an effect. On a follower it only has one
// if committed entries are not yet known to be durable here, if the replica is empty, or if a membership change waits
// for the sync.
func (r *Replica) awaitsAppended() bool {
	return r.role != raft.StateFollower || r.commit > r.acks.stable || r.empty || r.members.unsyncedChanges > 0
}

// awaitsApplied reports whether the acknowledgement of applied entries without a membership change may have an
// effect. It can release queued commands, a waiting change, or a committed entry that was too large to be handed out
// with the previous ones. On a new leader it can end a joint configuration.
func (r *Replica) awaitsApplied() bool {
	return r.uncommittedFull || r.delayed || len(r.queue) > 0 && r.awaitsResponses() ||
		r.members.waiting != nil || r.acks.applying > applyingMax ||
		min(r.commit, r.acks.stable) > r.acks.handed.index ||
		r.role == raft.StateLeader && isJoint(r.members.state)
}

// Settled returns the index up to which followers' acknowledgements have no further effect: the commit index, or 0
// while an acknowledgement could make the leader send something. That is so if a follower is being probed, has a full
// window, or has only the first part of a large proposal. It is also so if a follower was sent a heartbeat before it
// had acknowledged the committed entries: raft then forgets that it has sent the commit index, and sends it again.
func (r *Replica) Settled() uint64 {
	if r.role != raft.StateLeader || r.members.waiting != nil ||
		r.rn.BasicStatus().LeadTransferee != raft.None {
		return 0
	}
	unsent := false
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		unsent = unsent || id != r.config.ID &&
			(p.State != tracker.StateReplicate || p.MsgAppFlowPaused || p.Next <= r.last || p.CanBumpCommit(r.commit))
	})
	if unsent {
		return 0
	}
	return r.commit
}
