package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// acks is what a replica knows about the acknowledgements that it still expects from its log and its state machine.
// Most of them only tell raft how far both are. The caller may keep such an acknowledgement until the next event or
// tick: raft takes it for a write that is slower.
type acks struct {
	stable   uint64   // index of the last entry that is acknowledged as durable
	handed   position // of the newest entry handed out to be applied, or in a snapshot: raft calls it committed
	applying int      // bytes of entries handed out and not acknowledged as applied
	applied  uint64   // index of the last entry that is acknowledged as applied, or in a snapshot that was restored
}

// applyingMax is about how many bytes may be handed out to be applied before an acknowledgement is
// waited for: raft hands out no more at four times as much.
const applyingMax = maxApplyBytes / 4

const maxApplyBytes = 16 << 20

func (a *acks) appends(entries []*pb.Entry) {
	if len(entries) > 0 {
		a.stable = min(a.stable, entries[0].GetIndex()-1)
	}
}

func (a *acks) applies(entries []*pb.Entry) {
	for _, e := range entries {
		a.handed = position{e.GetIndex(), e.GetTerm()}
		a.applying += len(e.GetData())
	}
}

// note takes an acknowledgement in a term. As raft does, it ignores that of an append of a term before, and that of an entry
// that another one has replaced since, which may still be on its way to the disk. terms is the present log.
func (a *acks) note(m *pb.Message, term uint64, terms history) {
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
		a.applied = max(a.applied, lastOf(m.GetEntries()))
	}
}

// AppliedUpTo returns the index of the last entry that raft knows to be applied. Before an election it reads those after it, and
// panics if they were compacted.
func (r *Replica) AppliedUpTo() uint64 { return r.acks.applied }

// awaitsAppended reports whether the acknowledgement of an append may lead to anything. On a follower
// it does when entries are committed that are not known to be durable here, or a change of the membership waits
// for it.
func (r *Replica) awaitsAppended() bool {
	return r.role != raft.StateFollower || r.commit > r.acks.stable || r.empty || r.members.unkept > 0
}

// awaitsApplied reports whether the acknowledgement of applied entries, none of which changes the
// membership, may lead to anything: also to the next entry when it is too large to be handed out
// together with these, and on a new leader to the end of a joint configuration.
func (r *Replica) awaitsApplied() bool {
	return r.stalled || len(r.queue) > 0 && r.awaitsAnswers() ||
		r.members.waiting != nil || r.acks.applying > applyingMax ||
		min(r.commit, r.acks.stable) > r.acks.handed.index ||
		r.role == raft.StateLeader && isJoint(r.members.state)
}

// Settled returns the index up to which acknowledgements of followers have no further effect: the commit index, or 0
// while there is something left to send. A member that is probed, that has a full window, or that has only the first
// part of a large proposal is sent more when it answers. So is one that a heartbeat went to before it had acknowledged what is
// committed: raft forgets then that it has sent the commit index, and sends it again.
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
