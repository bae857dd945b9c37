package replica

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A new leader responds to no write until it has applied its backlog, so followers report theirs. They use the RejectHint of responses
// that reject nothing, which raft neither sets nor reads. A report affects only the choice of a transfer's target.

// SetBacklog sets the time that this replica needs to apply its committed entries.
func (r *Replica) SetBacklog(ticks uint64) { r.backlog = ticks }

func carriesBacklog(m *pb.Message) bool {
	return (m.GetType() == pb.MsgHeartbeatResp || m.GetType() == pb.MsgAppResp) && !m.GetReject()
}

func (r *Replica) attachBacklog(m *pb.Message) {
	if r.backlog > 0 && carriesBacklog(m) {
		m.RejectHint = new(r.backlog)
	}
}

func (r *Replica) recordBacklog(m *pb.Message) {
	if carriesBacklog(m) {
		r.peerBacklogs[m.GetFrom()] = m.GetRejectHint()
	}
}

// backlogClass returns a peer's backlog in half election timeouts, so that small differences do not count. It returns 0 for ten
// timeouts after a failed transfer, because the member with the smallest backlog may keep declining.
func (r *Replica) backlogClass(id uint64) uint64 {
	if r.transfer.failed != raft.None && r.transfer.ticks < 10*r.config.ElectionTicks {
		return 0
	}
	return 2 * r.peerBacklogs[id] / uint64(r.config.ElectionTicks)
}
