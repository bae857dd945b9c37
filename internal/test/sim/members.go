package sim

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// This file models how the transport and the control requests of package node handle members:
// connections of removed members are refused, and nodes tell each other the membership.

// first is the membership that every group begins with.
func (w *world) first() *pb.ConfState {
	state := &pb.ConfState{}
	for id := range w.plan.config.replicas {
		state.Voters = append(state.Voters, uint64(id+1))
	}
	return state
}

// voters returns the initial voters that the nodes are configured with. A mutant makes them wrong.
func (w *world) voters() []uint64 {
	voters := w.first().GetVoters()
	if w.is(smallQuorum) && len(voters)%2 == 0 {
		voters = voters[1:]
	}
	return voters
}

// isFirst reports whether every group begins with the host. The others wait to be added.
func (h *host) isFirst() bool { return h.id <= uint64(h.w.plan.config.replicas) }

// founds reports whether the life in the host's directory is an initial voter.
func (h *host) founds() bool { return h.isFirst() && h.life == h.id }

// livesIn returns the lives of the host that a configuration has.
func (h *host) livesIn(s *pb.ConfState) []uint64 {
	return slices.DeleteFunc(drive.AllIDs(s), func(id uint64) bool { return !replicaid.Same(id, h.id) })
}

// hasPeers reports whether there may be others to ask when the log is damaged.
func (h *host) hasPeers() bool {
	return !h.isFirst() || h.namesOthers() || len(h.states) > 0 ||
		slices.ContainsFunc(h.snaps.all, func(s *snapshot) bool { return len(drive.AllIDs(s.ConfState)) > 1 })
}

// namesOthers reports whether the host's options name other nodes. Each host's options name all hosts.
func (h *host) namesOthers() bool { return len(h.w.hosts) > 1 }

// FollowMembers has the transport follow the members, and tells those that have left.
func (g *group) FollowMembers(d *apply.Membership, _ bool) {
	before := g.membership
	g.membership = d
	g.p.register()
	if before == nil {
		return
	}
	for _, id := range drive.AllIDs(before.State) {
		if !replicaid.Same(id, g.p.id) && !drive.IsMember(d.State, id) {
			g.memberLeft(id, d)
		}
	}
}

// memberLeft tells a life that it has left the group. Once it is in no group, its connections are
// refused after a while: for good if it was replaced, otherwise only while MayRefuse allows it.
func (g *group) memberLeft(id uint64, d *apply.Membership) {
	g.tellMembers(id, d)
	p, r := g.p, &g.p.registry
	if !p.w.plan.config.refuses {
		return
	}
	var sweep func()
	sweep = func() {
		if slices.Contains(r.lives, id) {
			return
		}
		r.removed = slices.DeleteFunc(r.removed, func(other uint64) bool { return other == id })
		isReplaced := slices.Contains(replicaid.Members(r.lives), replicaid.Member(id))
		if isReplaced || p.node.MayRefuse()(id) {
			r.removed = append(r.removed, id)
		}
		if !isReplaced {
			p.after(p.w.plan.config.electionTime()/2, sweep)
		}
	}
	p.after(p.w.plan.config.electionTime(), sweep)
}

// tellMembers tells a node the members.
func (g *group) tellMembers(to uint64, d *apply.Membership) {
	id, from := g.id, g.p.id
	_ = g.w.net.sendRequest(g.p, to, func(p *process) {
		if one := p.group(id); one.drive.HearMembers(from, d.Version, drive.IsMember(d.State, p.node.ID())) {
			if one.told == nil || one.told.Version <= d.Version {
				one.told = d
			}
			one.drive.LearnRemoval(drive.Removal{How: "told", Told: true, Version: one.told.Version})
		}
	})
}

// membershipRound is a round of the membership loop (node/membershiploop.go), every half election
// timeout.
func (p *process) membershipRound() {
	p.dial()
	p.registerIncarnations()
	p.askWhetherRemoved()
	p.after(p.w.plan.config.electionTime()/2, p.membershipRound)
}

// askWhetherRemoved asks on behalf of groups that have had no leader for long.
func (p *process) askWhetherRemoved() {
	for _, g := range p.groups {
		others := g.drive.MissesLeader(true)
		if len(others) == 0 {
			continue
		}
		id, self := g.id, p.id
		_ = p.w.net.sendRequest(p, others[p.w.rng.process.IntN(len(others))], func(p *process) {
			if other := p.group(id); other.drive.Begun.Load() && other.drive.Failure() == nil {
				other.tellMembers(self, other.drive.Applier.Membership())
			}
		})
	}
}

func sameMembership(a, b *apply.Membership) bool {
	return a.Version == b.Version && slices.Equal(a.Members, b.Members) && isSame(a.State, b.State)
}
