package sim

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// This file models how the transport and the control requests of package node handle members:
// connections from removed members are rejected, and nodes exchange their memberships.

// first returns the initial membership of every group.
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

// isFirst reports whether the host is an initial member. Other hosts wait to be added.
func (h *host) isFirst() bool { return h.id <= uint64(h.w.plan.config.replicas) }

// isInitialReplica reports whether the host's log has the replica ID of an initial voter.
func (h *host) isInitialReplica() bool { return h.isFirst() && h.replicaID == h.id }

// replicasIn returns the host's replicas in a configuration.
func (h *host) replicasIn(s *pb.ConfState) []uint64 {
	return slices.DeleteFunc(drive.AllIDs(s), func(id uint64) bool { return !replicaid.Same(id, h.id) })
}

// hasPeers reports whether there may be peers that can repair a corrupt log.
func (h *host) hasPeers() bool {
	return !h.isFirst() || h.hasConfiguredPeers() || len(h.states) > 0 ||
		slices.ContainsFunc(h.snaps.all, func(s *snapshot) bool { return len(drive.AllIDs(s.ConfState)) > 1 })
}

// hasConfiguredPeers reports whether the host's options list other nodes. Each host's options list all hosts.
func (h *host) hasConfiguredPeers() bool { return len(h.w.hosts) > 1 }

// OnMembershipChange updates the transport's peers, and notifies removed members.
func (g *group) OnMembershipChange(d *apply.Membership, _ bool) {
	p, versions := g.p, g.w.oracle.group(g.id).appliedVersions
	versions[p.node.ID()] = max(versions[p.node.ID()], d.Version)
	for _, id := range p.peerFilter.Update(g.id, d) {
		if !replicaid.Same(id, p.id) {
			g.sendMembership(id, d)
		}
	}
	if p.node.IsShard(g.id) {
		return // group 1 lists all peers
	}
	for _, id := range drive.AllIDs(d.ConfState) {
		p.removed.Readmit(id)
	}
	p.members = p.peerFilter.Peers()
	clear(p.handshakes)
}

// sendMembership sends the membership to a node.
func (g *group) sendMembership(to uint64, d *apply.Membership) {
	id, from := g.id, g.p.id
	_ = g.w.net.sendRequest(g.p, to, func(p *process) {
		p.group(id).drive.Removal.HandleMembershipReport(from, d)
	})
}

// membershipRound is a round of the membership loop (node/membershiploop.go), every half election
// timeout.
func (p *process) membershipRound() {
	if p.w.plan.config.refuses {
		p.peerFilter.Sweep(p.removed, p.node.MayReject())
	}
	p.dial()
	p.registerIncarnations()
	p.askWhetherRemoved()
	p.after(p.w.plan.config.electionTime()/2, p.membershipRound)
}

// registerIncarnations makes the leader of the lowest group register the incarnations of the members that run it. Some runs
// disable registration.
func (p *process) registerIncarnations() {
	lowest := p.peerFilter.Lowest
	if !p.w.plan.config.registers || lowest == 0 || !p.group(lowest).leads() || p.isRegistering {
		return
	}
	step, _ := membership.RegistrationStep(p.peerFilter.Membership(lowest), func(id uint64) uint64 {
		if q := p.w.running(id); p.isConnected(id) && drive.IsMember(q.Group(lowest).Applier.Membership().ConfState, id) {
			return q.identity.Incarnation
		}
		return 0
	})
	if len(step.Changes) == 0 {
		return
	}
	c := p.w.newChange(p.w.oracle.group(lowest), step.Changes, step.Version, step.Members...)
	p.isRegistering, c.done = true, func(error) { p.isRegistering = false }
	c.submit(p.group(lowest))
}

// askWhetherRemoved checks whether this node was removed from groups that have been leaderless for a long time.
func (p *process) askWhetherRemoved() {
	for _, g := range p.groups {
		others := g.drive.Removal.PeersToQuery(true)
		if len(others) == 0 {
			continue
		}
		id, self := g.id, p.id
		_ = p.w.net.sendRequest(p, others[p.w.rng.process.IntN(len(others))], func(p *process) {
			if other := p.group(id); other.drive.Started.Load() && other.drive.Failure() == nil {
				other.sendMembership(self, other.drive.Applier.Membership())
			}
		})
	}
}

func sameMembership(a, b *apply.Membership) bool {
	return a.Version == b.Version && slices.Equal(a.Members, b.Members) && isSame(a.ConfState, b.ConfState)
}
