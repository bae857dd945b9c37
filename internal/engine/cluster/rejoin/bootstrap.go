package rejoin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// An empty directory looks the same whether the cluster is new or the directory was lost. So the initial members agree on a UUID
// before Raft starts:
//
//  1. Each probes all configured nodes. It waits for the initial members without limit. A node that is to join may not be installed
//     yet, so it waits only JoinTimeouts for one that is unreachable.
//  2. If all are empty, it proposes the hash of the initial members' numbers and incarnations. It fsyncs the proposal, and then
//     publishes it in its NodeStatus. If an incarnation changes, it proposes again.
//  3. It fsyncs the UUID when all initial members accept its proposal, or when a peer has a UUID that it has proposed at any time.
//
// The UUID is a hash of the initial members' incarnations. A member whose disk was wiped cannot propose that UUID again, so it
// must rejoin with a new replica ID.
//
// Two nodes that appear in each other's proposals cannot accept different UUIDs. A node publishes its final proposal before it
// sends the probes that confirm it. So whichever node publishes last sees the other's final proposal, and continues only if the
// two are equal.

// proposalsMax bounds the stored proposals. A node that has forgotten the successful one rejoins as if it had lost its disk.
const proposalsMax = 8

// proposeUUID returns the UUID of a cluster with these initial members.
func proposeUUID(name string, members []drive.Identity) string {
	slices.SortFunc(members, func(a, b drive.Identity) int { return cmp.Compare(a.ID, b.ID) })
	text := name
	for _, m := range members {
		text += fmt.Sprintf(" %d:%x", m.ID, m.Incarnation)
	}
	return clusterid.NewUUID(text)
}

// tryCompleteBootstrap stores the UUID if a peer has one that this node has proposed, and reports whether it does.
func (r *Rejoin) tryCompleteBootstrap() bool {
	peers := r.foreignNodes(r.node.AdvertisedIdentity())
	if r.inboundPeer != nil {
		peers = append(peers, r.inboundPeer)
	}
	for _, s := range peers {
		if slices.Contains(r.record.Proposals, s.Cluster.UUID) {
			r.storeUUID(clusterid.Record{UUID: s.Cluster.UUID, Generation: s.Cluster.Generation, Created: s.Created})
			return true
		}
	}
	return false
}

func (r *Rejoin) storeUUID(record clusterid.Record) {
	record.Members = r.record.Members
	r.writeDisk(func() error { return r.node.storeUUID(record) })
}

// tryBootstrap takes the next step towards a new cluster, on an initial member.
func (r *Rejoin) tryBootstrap() {
	n := r.node
	if r.waitReason = r.bootstrapObstacle(); r.waitReason != "" {
		r.publishBootstrapUUID("")
		return
	}
	initial := slices.DeleteFunc(slices.Clone(r.configured), func(c *configuredNode) bool { return !slices.Contains(n.Initial, c.member) })
	members, g := []drive.Identity{*n.AdvertisedIdentity()}, n.AdvertisedIdentity().Cluster.Generation
	for _, c := range initial {
		members, g = append(members, c.status.Identity), max(g, c.status.Cluster.Generation)
	}
	proposal := proposeUUID(n.ClusterName, members)
	if !slices.Contains(r.record.Proposals, proposal) {
		r.publishBootstrapUUID("")
		r.storeProposal(proposal)
		return
	}
	r.publishBootstrapUUID(proposal)
	var undecided []uint64
	for _, c := range initial {
		if !c.accepts {
			undecided = append(undecided, c.member)
		}
	}
	if len(undecided) > 0 {
		r.waitReason = fmt.Sprintf("nodes %s have not accepted the same initial members; if this persists, check that they are running and compare the "+
			"cluster files", listMembers(undecided))
		return
	}
	r.storeUUID(clusterid.Record{UUID: proposal, Generation: g, Created: n.now().Wall})
}

// bootstrapObstacle returns why this node cannot propose a UUID now, or "".
func (r *Rejoin) bootstrapObstacle() string {
	n := r.node
	ticksLeft := r.startedAt + int64(n.JoinTimeouts*n.ElectionTicks) - n.ticks()
	var notEmpty, silentInitial, silentJoining []uint64
	for _, c := range r.configured {
		switch {
		case c.status != nil && c.status.IsEmpty:
			own, other := drive.DescribeShards(n.Shards.Count, n.Shards.Replicas), drive.DescribeShards(c.status.Shards, c.status.Replicas)
			if own != other && slices.Contains(n.Initial, c.member) {
				return fmt.Sprintf("this node's cluster file has %s, but that of node %d has %s; correct the wrong file and restart its node",
					own, c.member, other)
			}
		case c.status != nil:
			notEmpty = append(notEmpty, c.member)
		case slices.Contains(n.Initial, c.member):
			silentInitial = append(silentInitial, c.member)
		case ticksLeft > 0 || !c.wasProbed:
			silentJoining = append(silentJoining, c.member)
		}
	}
	if r.inboundPeer != nil {
		notEmpty = append(notEmpty, r.inboundPeer.ID)
	}
	switch {
	case len(notEmpty) > 0:
		return fmt.Sprintf("nodes %s are still starting, or may belong to an existing cluster", listMembers(notEmpty))
	case len(silentInitial) > 0:
		return fmt.Sprintf("no response from nodes %s; a new cluster needs all its initial members", listMembers(silentInitial))
	case len(silentJoining) > 0:
		left := max((time.Duration(ticksLeft) * n.Tick).Truncate(time.Second), time.Second)
		return fmt.Sprintf("no response from nodes %s, which may belong to an existing cluster; if they stay unreachable, the "+
			"bootstrap continues in %v", listMembers(silentJoining), left)
	case !n.isConfirmedEmpty():
		return "no group is started"
	}
	return ""
}

func (r *Rejoin) storeProposal(proposal string) {
	record := clusterid.Record{Members: r.node.Initial, Proposals: []string{proposal}}
	if slices.Equal(r.record.Members, record.Members) {
		earlier := r.record.Proposals
		record.Proposals = append(record.Proposals, earlier[:min(len(earlier), proposalsMax-1)]...)
	}
	r.writeDisk(func() error {
		err := r.node.WAL().SetMetadata(record.Encode())
		if err == nil {
			r.record = record
		}
		return err
	})
}

// publishBootstrapUUID changes the proposal in this node's status, and asks all nodes whether they accept it.
func (r *Rejoin) publishBootstrapUUID(proposal string) {
	if proposal == r.proposal {
		return
	}
	r.proposal = proposal
	r.proposalNumber++
	for _, c := range r.configured {
		c.accepts, c.isDue = false, true
	}
}

// listMembers formats the member IDs of the given replicas.
func listMembers(ids []uint64) string {
	members := slices.Compact(slices.Sorted(slices.Values(replicaid.Members(ids))))
	return strings.Trim(fmt.Sprint(members), "[]")
}
