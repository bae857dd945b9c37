package sim

import (
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// A quorum must keep applying entries during blocking snapshots. So only a minority of the voters may pause at once, except that
// one member always may. A snapshot that can no longer be postponed is exempt. So is a member that is unavailable anyway, because
// its permit is reassigned: it has lost contact with the leader, for example on a full disk, or its state machine hangs
// permanently.

// blockingSnapshots maps each member that is paused for a snapshot to the time of its last message to a leader.
type blockingSnapshots map[uint64]int64

// noteBlockingSnapshot records this member as paused until ended is called.
func (g *group) noteBlockingSnapshot() (ended func()) {
	g.w.stats.blockingSnapshots++
	g.w.trace.say("n%d g%d starts a blocking snapshot, permitted %v", g.p.h.id, g.id, g.drive.HasSnapshotPermit())
	if !g.drive.HasSnapshotPermit() {
		g.w.stats.unpermitted++
		return func() {}
	}
	all := g.w.oracle.group(g.id).blockingSnapshots
	all[g.p.id] = g.w.now
	return func() {
		g.w.trace.say("n%d g%d ends its blocking snapshot", g.p.h.id, g.id)
		delete(all, g.p.id)
	}
}

// notePermitRenewal records a permit message that this leader has received in its own term. After a long gap, the sender's permit
// may have been reassigned.
func (g *group) notePermitRenewal(from uint64) {
	all, expiry := g.w.oracle.group(g.id).blockingSnapshots, int64(2*g.w.plan.config.electionTime())
	switch lastContact := all[from]; {
	case lastContact == 0:
	case g.w.now-lastContact > expiry:
		delete(all, from)
	default:
		all[from] = g.w.now
	}
}

func (g *group) checkBlockingSnapshot() {
	o := g.w.oracle.group(g.id)
	if !g.drive.HasSnapshotPermit() || g.w.wrongRate {
		return // permits expire by the leader's clock
	}
	limit := 1
	for _, c := range o.configs {
		limit = max(limit, (len(c.state.GetVoters())-1)/2)
	}
	others, recent := 0, int64(g.w.plan.config.electionTime())/3
	members := g.drive.Applier.Membership().ConfState
	for id, lastContact := range o.blockingSnapshots {
		if id != g.p.id && drive.IsMember(members, id) && g.w.now-lastContact < recent && g.w.host(id).broken != lastingHang {
			others++
		}
	}
	if others >= limit {
		g.w.violated("blocking snapshot", "node %d, group %d pauses for a snapshot while %d others are paused and were in contact within %v",
			g.p.h.id, g.id, others, time.Duration(recent))
	}
}
