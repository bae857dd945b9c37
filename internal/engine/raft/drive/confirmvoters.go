package drive

import (
	"encoding/binary"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/system/codec"
)

// An application may start a group long after the cluster's bootstrap, when the nodes' options differ and members have new
// replica IDs. All replicas must still start from the same initial voters. So a replica with an empty log queries its peers:
//
//   - If a peer has had an election in the group, this replica starts empty, and receives the membership in a snapshot.
//   - If a peer has bootstrapped the group, this replica adopts the peer's initial voters.
//   - Otherwise it proposes the current replicas of its configured members. It bootstraps the group once every voter of the cluster
//     has responded with the same proposal, or with none.
//
// Two replicas cannot bootstrap with different voters. Only the cluster's voters decide, and each publishes its proposal before it
// queries the others, so the one that publishes last sees the other's. A proposal changes only with the cluster's committed
// membership, and is then queried again.
//
// Responses from the proposed voters and a majority of the cluster are not sufficient, because a response is not a promise. Of five
// nodes, 1 and 2 may bootstrap with voters {1, 2, 3}, commit writes, and become unreachable. Node 3 has not started the group and has
// no record of it, so nodes 3, 4 and 5 would bootstrap a second history with voters {3, 4, 5}.

// PeerPosition is the term and last index of a peer's log.
type PeerPosition struct {
	Term, Last uint64
	Members    *pb.ConfState // the peer's configuration, or nil if it was not reported
}

// isNew reports whether the peer has had no election and no entry since the bootstrap.
func (p PeerPosition) isNew() bool { return p.Term <= 1 && p.Last <= 1 }

// mayBecomeInitialVoter reports whether a group with an empty log may yet be bootstrapped with this replica, even if the options do
// not list its replica ID. That excludes the first group, which is as old as the cluster, and a group with data from an earlier log.
func (s *Startup) mayBecomeInitialVoter() bool {
	hasData := s.HasState() || len(s.group.Snapshots.Store.List()) > 0
	return s.group.ID != apply.FirstGroup && !s.group.CreatedAtRuntime && !hasData
}

// votesWhileEmpty reports whether this replica may vote before it has received a snapshot. A group can be bootstrapped with a voter
// that has not started it yet. If another voter then loses its disk, no leader can be elected without the late one.
//
// Voting is safe if the replica has forgotten no vote and no acknowledged entry: Raft then sees a follower that has missed all
// messages. A replica ID belongs to one WAL (see nodeLog), and only groups of the catalog are ever deleted from a WAL. There are two
// exceptions. A member whose ID does not fit into a random replica ID has the same replica ID in all its WALs. So does an initial
// member of a cluster with a derived UUID, if its directory is rebuilt in the same generation.
func (s *Startup) votesWhileEmpty() bool {
	n := s.group.Node
	if !s.mayBecomeInitialVoter() || n.Member > replicaid.RandomMemberMax {
		return false
	}
	return replicaid.JoinedAfterBootstrap(n.ID()) || !n.AdvertisedIdentity().Cluster.IsDerived()
}

// decideEmptyLog reports whether a group that is new to the log can start.
func (r *DeferredStart) decideEmptyLog() bool {
	d, positions := r.driver, r.positions.Get()
	for _, id := range sortedKeys(positions) {
		if p := positions[id]; p.isNew() && len(p.Members.GetVoters()) > 0 {
			d.Startup.proposedVoters.Store(p.Members) // that peer may need this replica's vote for the first election
			return true
		}
	}
	for _, p := range positions {
		if !p.isNew() {
			d.Startup.missedBootstrap.Store(true)
			return true
		}
	}
	r.updateProposal()
	if r.isProposalAccepted() {
		return true
	}
	r.ask(KindTermRequest, []byte{wantsProposal}, none) // also those that have responded: they may have started by now
	r.logMissing()
	r.countTick()
	return false
}

// clusterMembers returns the membership of the lowest group that runs on this node. isCurrent is false while that group is
// catching up. If no group runs, it returns Options.StoredMembers as voters.
func (n *Node) clusterMembers() (members *pb.ConfState, isCurrent bool) {
	var lowest *Group
	n.Process.Each(func(g *Group) {
		isRunning := g.Started.Load() && g.Failure() == nil && !g.Removal.NodeRemoved()
		if isRunning && (lowest == nil || g.ID < lowest.ID) {
			lowest = g
		}
	})
	if lowest == nil {
		return &pb.ConfState{Voters: n.StoredMembers}, true
	}
	isCurrent = lowest.CaughtUp.Load() // first: the membership must be at least as new
	return lowest.Applier.Membership().ConfState, isCurrent
}

// hasOtherVoters reports whether the cluster has, or may by now have, other voters than this node.
func (n *Node) hasOtherVoters() bool {
	cluster, _ := n.clusterMembers()
	return slices.ContainsFunc(AllIDs(cluster), func(id uint64) bool { return !replicaid.Same(id, n.ID()) })
}

// updateProposal publishes the configured voters, with each member ID replaced by the member's voting replica.
func (r *DeferredStart) updateProposal() {
	d := r.driver
	cluster, isCurrent := d.Node.clusterMembers()
	if !isCurrent {
		return
	}
	voters := d.Startup.configuredVoters()
	for _, id := range cluster.GetVoters() {
		if i := slices.Index(voters, replicaid.Member(id)); i >= 0 && !d.CreatedAtRuntime {
			voters[i] = id
		}
	}
	slices.Sort(voters)
	if before := d.Startup.proposedVoters.Load(); before == nil || !slices.Equal(before.GetVoters(), voters) {
		d.Startup.proposedVoters.Store(&pb.ConfState{Voters: voters})
		r.proposals.clear()
		r.askNow()
	}
}

// isProposalAccepted reports whether this replica may bootstrap the group with the voters that it has proposed.
func (r *DeferredStart) isProposalAccepted() bool {
	n, proposal := r.driver.Node, r.driver.Startup.proposedVoters.Load()
	canElect := IsQuorum(proposal, func(id uint64) bool { return !n.hasSuccessor(id) })
	cluster, _ := n.clusterMembers()
	isClusterVoter := len(cluster.GetVoters()) == 0 || slices.Contains(cluster.GetVoters(), n.ID())
	if !slices.Contains(proposal.GetVoters(), n.ID()) || !isClusterVoter || !canElect {
		return false
	}
	silent, conflicting := r.objections()
	return len(silent) == 0 && len(conflicting) == 0
}

// objections returns the proposed voters and the voters of the cluster that have not responded, and those that propose other voters.
// It omits replicas whose member has a new replica, because they will never respond.
func (r *DeferredStart) objections() (silent, conflicting []uint64) {
	n, own, proposals := r.driver.Node, r.driver.Startup.initialVoters().GetVoters(), r.proposals.Get()
	cluster, _ := n.clusterMembers()
	for _, id := range OtherVoters(&pb.ConfState{Voters: own, VotersOutgoing: OtherVoters(cluster, n.ID())}, n.ID()) {
		voters, hasResponded := proposals[id]
		switch {
		case n.hasSuccessor(id):
		case !hasResponded:
			silent = append(silent, id)
		case len(voters) > 0 && !slices.Equal(voters, own):
			conflicting = append(conflicting, id)
		}
	}
	return silent, conflicting
}

// hasSuccessor reports whether the member of a replica is connected only with another replica.
func (n *Node) hasSuccessor(id uint64) bool {
	peers := n.Network.Peers()
	return !slices.Contains(peers, id) && slices.ContainsFunc(peers, func(peer uint64) bool { return replicaid.Same(peer, id) })
}

// serveProposal reports which voters this node proposes for a group. g is nil if the group is not running here. A node that has
// data of the group does not respond; it reports its position when it has started.
func (n *Node) serveProposal(g *Group, group, to uint64) error {
	if !n.mayStartGroups() {
		return nil
	}
	var payload []byte
	if g != nil && g.NeedsVoterConfirmation.Load() {
		proposal := g.Startup.proposedVoters.Load()
		if proposal == nil {
			return nil
		}
		for _, id := range proposal.GetVoters() {
			payload = binary.LittleEndian.AppendUint64(payload, id)
		}
	} else if slices.Contains(n.WAL().Groups(), group) {
		return nil
	}
	return n.Network.Send(to, group, KindProposal, payload)
}

// handleProposal records the response of a peer to serveProposal.
func (r *DeferredStart) handleProposal(from uint64, payload []byte) error {
	var voters []uint64
	d := codec.NewReader(payload)
	for range len(payload) / 8 {
		voters = append(voters, d.U64())
	}
	if len(d.Rest()) > 0 {
		return ErrFrame
	}
	if r != nil {
		r.proposals.Add(from, voters, func([]uint64) bool { return true })
		r.driver.Observer.OnStartupResponse()
	}
	return nil
}
