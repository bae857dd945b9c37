package sim

import (
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// A majority of the members keeps applying while state machines that cannot be frozen write their
// snapshots: no more of them pause at a time than the quorum can spare, but one always may. A snapshot
// that could not be put off any longer does not count. Nor does a member that no leader has heard from
// for a while, or that does not know the leader, as can happen with a full disk: that member is
// unavailable anyway, and another gets its permit. The same holds for a member whose state machine
// hangs for good.

// standstills records, for each member that is paused for a snapshot, when a leader last heard from it.
type standstills map[uint64]int64

// noteStandstill notes that the state machine of this member writes a snapshot, until ended is called.
func (g *group) noteStandstill() (ended func()) {
	g.w.stats.standstills++
	g.w.trace.say("n%d g%d stands still, permitted %v", g.p.h.id, g.id, !g.drive.WritesWithoutPermit())
	if g.drive.WritesWithoutPermit() {
		g.w.stats.unpermitted++
		return func() {}
	}
	all := g.w.oracle.group(g.id).standstills
	all[g.p.id] = g.w.now
	return func() {
		g.w.trace.say("n%d g%d stands still no more", g.p.h.id, g.id)
		delete(all, g.p.id)
	}
}

// hearStandstill records that this leader has heard from a member that knows it as leader. If that
// member was silent for long, another may have its permit by now.
func (g *group) hearStandstill(from uint64) {
	all, away := g.w.oracle.group(g.id).standstills, int64(2*g.w.plan.config.electionTime())
	switch heard := all[from]; {
	case heard == 0:
	case g.w.now-heard > away:
		delete(all, from)
	default:
		all[from] = g.w.now
	}
}

func (g *group) checkStandstill() {
	o := g.w.oracle.group(g.id)
	if g.drive.WritesWithoutPermit() || g.w.wrongRate {
		return // a permit ends by the clock of the leader
	}
	spare := 1
	for _, c := range o.configs {
		spare = max(spare, (len(c.state.GetVoters())-1)/2)
	}
	others, recent := 0, int64(g.w.plan.config.electionTime())/3
	members := g.drive.Applier.Membership().ConfState
	for id, heard := range o.standstills {
		if id != g.p.id && drive.IsMember(members, id) && g.w.now-heard < recent && g.w.host(id).broken != lastingHang {
			others++
		}
	}
	if others >= spare {
		g.w.violated("standstill", "node %d, group %d applies nothing from now on, while %d others do so, heard of within %v",
			g.p.h.id, g.id, others, time.Duration(recent))
	}
}
