package rejoin

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/transport"
)

// Raft accepts appends from any sender, so two nodes connect only if they have the same cluster UUID. Otherwise they exchange
// nothing but a NodeStatus in the handshake. A conflict between two UUIDs can make a node reject its clients. It never changes a log.

// NodeStatus is the status that a node sends in every handshake.
type NodeStatus struct {
	drive.Identity `json:"-"`
	// Address is where a probe has reached the node.
	Address string `json:"-"`

	Bootstrapped int64  `json:"created,omitempty"` // Identity.Created
	RootUUID     string `json:"root,omitempty"`    // Identity.Root
	// IsEmpty is true if the node has no UUID and no data, and is ready to start a group.
	IsEmpty bool `json:"empty,omitempty"`
	// IsRetired is true if the node has lost its log or a part of it.
	IsRetired bool `json:"retired,omitempty"`
	// Proposal is the UUID that the node proposes for a bootstrap.
	Proposal string `json:"proposal,omitempty"`
	// ReceiverIsMember is true if the receiver's member ID is in the node's cluster, or is being added.
	ReceiverIsMember bool `json:"lists,omitempty"`
	// HasEntries is true if the node's cluster has had an election, and so may have acknowledged writes.
	HasEntries bool `json:"entries,omitempty"`
	// Shards and Replicas are the node's configured values. All initial members must agree on them before the bootstrap.
	Shards   int `json:"shards,omitempty"`
	Replicas int `json:"replicas,omitempty"`

	Binary
}

// Binary describes what a node runs. An outdated node sends the zero value; see rollout.ErrOutdated.
type Binary struct {
	// Release is rollout.Release.
	Release string `json:"release,omitempty"`
	// Format is the newest format level that the node supports.
	Format rollout.Format `json:"format,omitempty"`
	// HoldsUpgrade is true if new format levels must wait for an operator.
	HoldsUpgrade bool `json:"holds_upgrade,omitempty"`
}

// isStarting reports whether the node does not know yet whether it has data.
func (s *NodeStatus) isStarting() bool { return s.Cluster.UUID == "" && !s.IsEmpty && !s.IsRetired }

// Status returns this node's encoded status for a handshake with peer. isAdding is true if an operator is adding that peer.
func (n *Node) Status(peer uint64, isAdding bool) []byte {
	isPeer := func(id uint64) bool { return replicaid.Same(id, peer) }
	s := NodeStatus{Bootstrapped: n.AdvertisedIdentity().Created, IsEmpty: n.isConfirmedEmpty(), IsRetired: n.Retirement() != nil,
		Proposal: n.Condition().proposal, ReceiverIsMember: isAdding || slices.ContainsFunc(n.Process.Members(), isPeer),
		HasEntries: n.hasHadElection(), Shards: n.Shards.Count, Replicas: n.Shards.Replicas,
		RootUUID: n.AdvertisedIdentity().Root}
	s.Binary = Binary{Release: rollout.Release, Format: rollout.NewestFormat, HoldsUpgrade: n.HoldUpgrade}
	b, _ := json.Marshal(s) // cannot fail for these types
	return b
}

// hasHadElection reports whether the node's cluster has held an election in its generation.
//
// A restored log is past the bootstrap term from the start, but its term exceeds that of its last
// entry, and it has no vote. PreVote keeps it so until a quorum of the new generation runs. Only
// group 1 counts, because a minority of the members can be the quorum of a shard.
func (n *Node) hasHadElection() bool {
	first := n.WAL().Group(apply.FirstGroup)
	state := first.State()
	lastTerm, _ := first.Term(first.LastIndex()) // if that entry was just replaced, a later status is right
	isAsRestored := n.AdvertisedIdentity().Cluster.Generation != "" && state.Vote == 0 && state.Term > lastTerm
	return !isAsRestored && drive.IsPastBootstrapTerm(n.WAL())
}

// DecodeStatus returns the status of the node that has sent a handshake.
func DecodeStatus(h transport.Handshake) NodeStatus {
	var s NodeStatus
	_ = json.Unmarshal(h.Status, &s) // leaves Release empty, like an outdated node
	s.Identity = drive.Identity{Cluster: clusterid.Parse(h.ClusterID), Created: s.Bootstrapped, Origin: h.Origin, ID: h.NodeID,
		Incarnation: h.Incarnation}
	s.Root = s.Cluster.Root(s.RootUUID)
	return s
}

// CheckCluster returns why this node must not connect to a peer. It leaves different names and generations to the transport.
func (n *Node) CheckCluster(peer *drive.Identity) error {
	own, member := n.AdvertisedIdentity(), replicaid.Member(peer.ID)
	switch {
	case own.SameCluster(peer) || own.Cluster.Name != peer.Cluster.Name:
		return nil
	case own.Cluster.UUID == "":
		return fmt.Errorf("node %d has not bootstrapped or joined a cluster yet", n.Member)
	case peer.Cluster.UUID == "":
		return fmt.Errorf("node %d has not bootstrapped or joined a cluster yet", member)
	case own.Cluster.Generation != peer.Cluster.Generation:
		return nil
	}
	return fmt.Errorf("there are two clusters named %q: node %d is in %s, node %d in %s", own.Cluster.Name, n.Member, label(own),
		member, label(peer))
}

// label names the history of a log in messages.
func label(i *drive.Identity) string {
	if i.Origin != "" {
		return "the one with origin " + i.Origin
	}
	return "the one with UUID " + i.Cluster.UUID
}

// probeRounds is the number of rounds between two probes of a configured node, once this node has a UUID.
const probeRounds = 4

// configuredNode is what probes have found at an address of this node's configuration.
type configuredNode struct {
	member uint64
	// status is the last response. It is kept while the node is unreachable, and is nil if there was none.
	status *NodeStatus
	// since is when the cluster in status was first reported.
	since int64
	// hello is the status in the last hello with this member ID. It may have come from another address.
	hello NodeStatus

	isDue, isProbing bool
	wasProbed        bool // a probe has ended, with or without a response
	isReachable      bool // the last probe got a response, or the node was connected
	// accepts is true if the node has returned this node's proposal, to a probe that was sent after that was published.
	accepts bool
}

// probeDueNodes probes the configured nodes that are due. A node that is connected has this node's UUID, and needs no probe.
func (r *Rejoin) probeDueNodes() {
	for _, c := range r.configured {
		if !c.isDue || c.isProbing {
			continue
		}
		c.isDue = false
		if slices.Contains(replicaid.Members(r.peers()), c.member) {
			c.status, c.isReachable = nil, true
			continue
		}
		c.isProbing = true
		r.request(Request{GroupRequest: membership.GroupRequest{Kind: Probe, Peer: c.member}, probed: c, proposalNumber: r.proposalNumber})
	}
}

func (r *Rejoin) handleProbeResponse(response *Response) {
	c, s := response.probed, &response.Status
	c.isProbing, c.wasProbed = false, true
	c.isReachable = response.Err == nil && s.Cluster.Name == r.node.ClusterName
	if !c.isReachable {
		if c.status != nil && c.status.isStarting() {
			c.status = nil // it has said nothing about its data
		}
		return
	}
	if c.status == nil || c.status.Cluster != s.Cluster {
		c.since = r.node.ticks()
	}
	c.status = s
	c.accepts = response.proposalNumber == r.proposalNumber && s.Proposal == r.proposal
}

// foreignNodes returns the configured nodes that have a UUID, and are not in the cluster of own.
func (r *Rejoin) foreignNodes(own *drive.Identity) (list []*NodeStatus) {
	for _, c := range r.configured {
		if s := c.status; s != nil && s.Cluster.UUID != "" && !own.SameCluster(&s.Identity) {
			list = append(list, s)
		}
	}
	return list
}

// publishCondition updates Node.Condition, and reports a new conflict.
func (r *Rejoin) publishCondition() {
	n := r.node
	c := &Condition{WaitReason: r.waitReason, proposal: r.proposal}
	if !r.mayBeAboutToJoin() {
		c.Foreign = r.foreignNodes(n.AdvertisedIdentity())
		c.Conflict = r.conflict(c.Foreign)
	}
	if c.Conflict != "" && n.Condition().Conflict == "" && n.Retirement() == nil {
		n.logger.Error("cluster ID conflict, rejecting clients", "reason", c.Conflict)
		n.Process.Emit(drive.Notification{Kind: drive.PeerRefused, Detail: c.Conflict})
	}
	var conflict *drive.Conflict
	if c.Conflict != "" || len(c.Foreign) > 0 {
		conflict = &drive.Conflict{Reason: c.Conflict}
	}
	n.SetConflict(conflict)
	n.condition.Store(c)
}

// mayBeAboutToJoin reports whether a node without a UUID is storing one, or has met a cluster so recently that it may still be dialled.
func (r *Rejoin) mayBeAboutToJoin() bool {
	n := r.node
	if n.AdvertisedIdentity().Cluster.UUID != "" {
		return false
	}
	return r.isWriting || !slices.ContainsFunc(r.configured, func(c *configuredNode) bool {
		return c.status != nil && c.status.Cluster.UUID != "" && n.ticks()-c.since >= int64(2*n.ElectionTicks)
	})
}

// mayBeReinstalled reports whether this node has just bootstrapped with a configuration that names no other node. If it is the former
// first member of a cluster that has grown, the dials of that cluster are the only evidence. An existing conflict does not expire.
func (r *Rejoin) mayBeReinstalled() bool {
	n := r.node
	if len(r.configured) > 0 || len(n.Process.Members()) > 0 || n.AdvertisedIdentity().Created == 0 {
		return false
	}
	return time.Duration(n.now().Wall-n.AdvertisedIdentity().Created) < time.Hour || n.Condition().Conflict != ""
}

// conflict returns why this node rejects its own clients, or "". It keeps replicating. Only the nodes of its own configuration count,
// so that a mistake in the configuration of another node cannot stop a cluster.
func (r *Rejoin) conflict(foreign []*NodeStatus) string {
	n, own := r.node, r.node.AdvertisedIdentity()
	if r.inboundPeer != nil && r.mayBeReinstalled() {
		foreign = []*NodeStatus{r.inboundPeer}
	}
	for _, s := range foreign {
		member := replicaid.Member(s.ID)
		isOlder := s.Created < own.Created // a derived UUID counts as older
		switch {
		case s.Cluster.Generation < own.Cluster.Generation: // superseded by a restore or a recovery
		case own.Cluster.UUID == "" && s.ReceiverIsMember:
			return fmt.Sprintf("node %d at %s is in a cluster %q that has a member %d, but this node cannot join: either it is another "+
				"cluster with the same name, or member %[4]d has moved without its data", member, s.Address, n.ClusterName, n.Member)
		case own.Cluster.UUID == "":
		case isOlder && s.HasEntries && s.ReceiverIsMember && s.Cluster.Generation > own.Cluster.Generation:
			return fmt.Sprintf("the cluster was restored or recovered without this node: node %d has data of generation %s", member,
				s.Cluster.Generation)
		case isOlder && s.HasEntries && s.ReceiverIsMember:
			return fmt.Sprintf("%v; the other cluster is older and also has a member %d, so this cluster was probably bootstrapped by mistake",
				n.CheckCluster(&s.Identity), n.Member)
		case s.Cluster.Generation == own.Cluster.Generation && len(r.configured) > 0 && !n.isConfiguredCluster():
			return fmt.Sprintf("%v; the configuration of node %d does not describe its own cluster", n.CheckCluster(&s.Identity), n.Member)
		}
	}
	return ""
}

// isConfiguredCluster reports whether this node is in the cluster that its configuration describes: most of the configured initial
// members are or were in it, or an operator has added this node. It is true while the membership is unknown.
func (n *Node) isConfiguredCluster() bool {
	var lowest *drive.Group
	n.Process.Each(func(g *drive.Group) {
		if lowest == nil || g.ID < lowest.ID {
			lowest = g
		}
	})
	if lowest == nil || !lowest.Started.Load() {
		return true
	}
	d := lowest.Applier.Membership()
	self, _ := d.Member(n.ID())
	wasAdded := n.Join && self.Address != "" // only a membership change stores an address
	if wasAdded || !drive.IsMember(d.ConfState, n.ID()) {
		return true
	}
	known, count := replicaid.Members(slices.Concat(drive.AllIDs(d.ConfState), d.Removed)), 0
	for _, member := range n.Initial {
		if slices.Contains(known, member) {
			count++
		}
	}
	return count > len(n.Initial)/2
}
