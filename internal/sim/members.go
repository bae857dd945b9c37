package sim

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/apply"
	"github.com/connectraft/connect/internal/drive"
)

// What the transport and the operator's requests of package node do about members: connections of those that were removed
// are refused, and nodes tell each other the members.

// first is the membership that every group begins with.
func (w *world) first() *pb.ConfState {
	state := &pb.ConfState{}
	for id := range w.plan.config.replicas {
		state.Voters = append(state.Voters, uint64(id+1))
	}
	return state
}

// voters is what the nodes take for that.
func (w *world) voters() []uint64 {
	voters := w.first().GetVoters()
	if w.is(smallQuorum) && len(voters)%2 == 0 {
		voters = voters[1:]
	}
	return voters
}

// isFirst reports whether every group begins with the host. The others wait to be added.
func (h *host) isFirst() bool { return h.id <= uint64(h.w.plan.config.replicas) }

// hasPeers reports whether there may be others to ask when the log is damaged.
func (h *host) hasPeers() bool {
	return !h.isFirst() || h.namesOthers() ||
		slices.ContainsFunc(h.snaps.all, func(s *snapshot) bool { return len(drive.AllIDs(s.ConfState)) > 1 })
}

// namesOthers: the options of each host name all of them.
func (h *host) namesOthers() bool { return len(h.w.hosts) > 1 }

// FollowMembers has the transport follow the members, and tells those that have left.
func (g *group) FollowMembers(d *apply.Membership, _ bool) {
	before := g.membership
	g.membership = d
	for _, id := range drive.AllIDs(d.State) {
		g.p.refused[id] = false
	}
	if before == nil {
		return
	}
	for _, id := range drive.AllIDs(before.State) {
		if id != g.p.h.id && !drive.IsMember(d.State, id) {
			g.memberLeft(id, d)
		}
	}
}

// memberLeft tells a member that it has left the group. When it is in no group any more its connections are refused after
// a while, whenever the node may refuse them.
func (g *group) memberLeft(id uint64, d *apply.Membership) {
	g.tellMembers(id, d)
	p := g.p
	if !p.w.plan.config.refuses {
		return
	}
	var sweep func()
	sweep = func() {
		for _, other := range p.groups {
			if drive.IsMember(other.drive.Applier.Membership().State, id) {
				return
			}
		}
		p.refused[id] = p.node.MayRefuse()(id)
		p.after(p.w.plan.config.electionTime()/2, sweep)
	}
	p.after(p.w.plan.config.electionTime(), sweep)
}

// tellMembers tells a node the members.
func (g *group) tellMembers(to uint64, d *apply.Membership) {
	id, from := g.id, g.p.h.id
	_ = g.w.net.sendRequest(g.p, to, func(p *process) {
		if one := p.driven(id); one.HearMembers(from, d.Version, drive.IsMember(d.State, to)) {
			one.LearnGone(drive.Departure{How: "told", Told: true, Version: d.Version})
		}
	})
}

// askWhetherGone is done every half election timeout.
func (p *process) askWhetherGone() {
	for _, g := range p.groups {
		others := g.drive.MissesLeader(true)
		if len(others) == 0 {
			continue
		}
		id, self := g.id, p.h.id
		_ = p.w.net.sendRequest(p, others[p.w.rng.process.IntN(len(others))], func(p *process) {
			if other := p.group(id); other.drive.Begun.Load() && other.drive.Failure() == nil {
				other.tellMembers(self, other.drive.Applier.Membership())
			}
		})
	}
	p.after(p.w.plan.config.electionTime()/2, p.askWhetherGone)
}

// refusedBy is the word of a peer that refuses this node because it was removed.
func (p *process) refusedBy(peer uint64) {
	for _, g := range p.groups {
		g.drive.HearRefusal(peer, "refused")
	}
}

func sameMembership(a, b *apply.Membership) bool {
	return a.Version == b.Version && slices.Equal(a.Members, b.Members) && isSame(a.State, b.State)
}
