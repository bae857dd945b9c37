package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// busy changes how a leader sends new entries while many groups write at once. Only the responders, whose
// acknowledgements commit the entries, get them immediately. The other members get several entries in one message,
// which costs one write and one response: at the next Flush or tick, or as soon as there are collectedEntries.
//
// To raft the other members look slow, which is safe: an entry still commits only when a majority has it. Until the
// other members get the entry, only that majority has it.
type busy struct {
	on         bool
	responders responders
	holds      bool // see HoldCommands
}

const (
	collectedEntries = 32       // for one member
	collectedBytes   = 64 << 10 // of entries for one member
)

// SetBusy tells the replica whether many groups write at once on this node.
func (r *Replica) SetBusy(on bool) { r.busy.on = on }

// HoldCommands keeps a leader's commands queued while hold is true, so that the caller can make several groups propose together.
func (r *Replica) HoldCommands(hold bool) { r.busy.holds = hold }

// HasHeldCommands reports whether HoldCommands is keeping commands queued.
func (r *Replica) HasHeldCommands() bool {
	return r.busy.holds && r.role == raft.StateLeader && len(r.queue) > 0
}

// step passes a peer's message to raft. On a busy leader, a peer whose acknowledgement commits something becomes a
// responder, and a ReadIndex flushes the delayed entries, because the peer needs them to answer its read.
func (r *Replica) step(m *pb.Message) error {
	if !r.busy.on || r.role != raft.StateLeader {
		return r.rn.Step(m)
	}
	committed := r.rn.BasicStatus().GetCommit()
	err := r.rn.Step(m)
	switch m.GetType() {
	case pb.MsgAppResp:
		if r.rn.BasicStatus().GetCommit() > committed {
			r.busy.responders.moveToFront(m.GetFrom())
		}
	case pb.MsgReadIndex:
		r.Flush()
	}
	return err
}

// collects reports whether an append should wait for more entries. It does not wait if the member lags, during a
// leadership transfer (the next leader needs all entries), or during a membership change (the responders may leave).
func (r *Replica) collects(m *pb.Message) bool {
	if !r.busy.on || r.role != raft.StateLeader || len(m.Entries) >= collectedEntries || lastIndexOf(m.Entries) != r.last ||
		r.transfer.to != raft.None || r.changing() {
		return false
	}
	bytes := 0
	for _, e := range m.Entries {
		bytes += len(e.GetData())
	}
	return bytes < collectedBytes && r.busy.responders.suffice(r.members.state.GetVoters(), m.GetTo())
}

// prepend merges the delayed append held into the next one, m. The result is what raft itself sends to a lagging
// member: consecutive entries, and the index and term before them. If m does not follow held, raft has started to
// probe the member, and held is dropped like a lost message.
func prepend(m, held *pb.Message) {
	if len(held.Entries) == 0 || held.GetTerm() != m.GetTerm() ||
		held.GetIndex()+uint64(len(held.Entries)) != m.GetIndex() {
		return
	}
	m.Index, m.LogTerm = held.Index, held.LogTerm
	m.Entries = append(slices.Clip(held.Entries), m.Entries...) // Clip: the spare capacity belongs to raft
}
