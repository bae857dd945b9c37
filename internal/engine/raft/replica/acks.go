package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// acks tracks acknowledgements from the log writer and the apply stage. Most of them only report progress, so the
// caller may buffer them until the next event or tick. For raft this is equivalent to a slower disk.
type acks struct {
	// stable is the index of the last entry acknowledged as durable.
	stable uint64
	// queuedForApply is the position of the last committed entry or snapshot queued for the apply stage.
	queuedForApply position
	// applying is the size in bytes of the entries queued for the apply stage and not yet acknowledged.
	applying int
	// applied is the index of the last entry acknowledged as applied, or restored from a snapshot.
	applied uint64
}

// applyingMax is the value of acks.applying above which acknowledgements must not be buffered. At maxApplyBytes,
// raft stops returning committed entries.
const applyingMax = maxApplyBytes / 4

const maxApplyBytes = 16 << 20

func (a *acks) onAppend(entries []*pb.Entry) {
	if len(entries) > 0 {
		a.stable = min(a.stable, entries[0].GetIndex()-1)
	}
}

func (a *acks) onApply(entries []*pb.Entry) {
	for _, e := range entries {
		a.queuedForApply = position{e.GetIndex(), e.GetTerm()}
		a.applying += len(e.GetData())
	}
}

// record processes an acknowledgement, given the replica's current term and the terms in its log. Like raft, it
// ignores appends from earlier terms and entries that have since been overwritten, because their replacements may
// not be durable yet.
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

// AppliedUpTo returns raft's applied index. Raft reads the entries after that index before it campaigns, and panics
// if they were compacted.
func (r *Replica) AppliedUpTo() uint64 { return r.acks.applied }

// awaitsAppended reports whether acknowledging an append could unblock work. On a follower, this is the case only
// if committed entries are not yet durable locally, the replica is empty, or a membership change is waiting for the
// fsync.
func (r *Replica) awaitsAppended() bool {
	return r.role != raft.StateFollower || r.commit > r.acks.stable || r.empty || r.members.unsyncedChanges > 0
}

// awaitsApplied reports whether acknowledging applied entries (other than membership changes) could unblock work:
// queued commands, a pending membership change, more committed entries, or leaving a joint configuration.
func (r *Replica) awaitsApplied() bool {
	isBatching := (len(r.queue) > 0 || r.busy.on) && r.IsPaced() // on a busy node, other groups may be waiting
	hasApplyBacklog := r.acks.applying > applyingMax || min(r.commit, r.acks.stable) > r.acks.queuedForApply.index
	mustLeaveJoint := r.role == raft.StateLeader && isJoint(r.members.state)
	return r.uncommittedFull || r.delayed || isBatching || r.members.waiting != nil || hasApplyBacklog || mustLeaveJoint
}

// RedundantAckIndex returns the index up to which acknowledgements from followers have no further effect. This is the commit
// index, or 0 while an acknowledgement could make the leader send a message. That happens if a follower is being
// probed, has a full inflight window, or has received only part of a large proposal. It also happens if a follower
// was sent a heartbeat before it acknowledged the committed entries, because raft then resends the commit index.
func (r *Replica) RedundantAckIndex() uint64 {
	if r.role != raft.StateLeader || r.members.waiting != nil ||
		r.rn.BasicStatus().LeadTransferee != raft.None {
		return 0
	}
	unsent := false
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		needsAppend := p.State != tracker.StateReplicate || p.MsgAppFlowPaused || p.Next <= r.last || p.CanBumpCommit(r.commit)
		if id != r.config.ID && needsAppend {
			unsent = true
		}
	})
	if unsent {
		return 0
	}
	return r.commit
}
