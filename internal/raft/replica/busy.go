package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// busy is how a leader sends new entries while many groups write at once. Then they go at once only to the responders,
// whose acknowledgements commit them. The other members get several entries with one message, one write and one answer:
// with the next Flush or tick, or as soon as there are collectedEntries.
//
// To raft the other members are slow, which is safe: it commits an entry when a majority has it, as always. Until the
// other members get the entry, no more than that majority has it.
type busy struct {
	on         bool
	responders responders
}

const (
	collectedEntries = 8        // for one member
	collectedBytes   = 64 << 10 // of entries for one member
)

// Busy says whether many groups write at once on this node.
func (r *Replica) Busy(on bool) { r.busy.on = on }

// step gives raft a message of a peer, and notes whether the peer is needed: it is a responder if its acknowledgement
// commits something, and if it has a read to answer it needs all entries.
func (r *Replica) step(m *pb.Message) error {
	if !r.busy.on || r.role != raft.StateLeader {
		return r.rn.Step(m)
	}
	committed := r.rn.BasicStatus().GetCommit()
	err := r.rn.Step(m)
	switch m.GetType() {
	case pb.MsgAppResp:
		if r.rn.BasicStatus().GetCommit() > committed {
			r.busy.responders.note(m.GetFrom())
		}
	case pb.MsgReadIndex:
		r.Flush()
	}
	return err
}

// collects reports whether an append waits for more entries. It does not if the member lags. Nor does it while the
// leadership or the membership changes, because the next leader needs all entries, and the responders may leave.
func (r *Replica) collects(m *pb.Message) bool {
	if !r.busy.on || r.role != raft.StateLeader || len(m.Entries) >= collectedEntries || lastOf(m.Entries) != r.last ||
		r.transfer.to != raft.None || r.changing() {
		return false
	}
	bytes := 0
	for _, e := range m.Entries {
		bytes += len(e.GetData())
	}
	return bytes < collectedBytes && r.busy.responders.suffice(r.members.state.GetVoters(), m.GetTo())
}

// prepend puts the entries of an append that was held back before those of the next one. The result is what raft itself
// sends to a member that lags: a part of the leader's log without a gap, and the position before it. If m does not
// follow the other one, raft has begun to probe the member, and what was held back counts as lost.
func prepend(m, held *pb.Message) {
	if len(held.Entries) == 0 || held.GetTerm() != m.GetTerm() ||
		held.GetIndex()+uint64(len(held.Entries)) != m.GetIndex() {
		return
	}
	m.Index, m.LogTerm = held.Index, held.LogTerm
	m.Entries = append(slices.Clip(held.Entries), m.Entries...) // the memory after them is raft's
}
