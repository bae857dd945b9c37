package rejoin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// State is a state of Rejoin.
type State int

// The states of a node. An Active node also has a state in each group: see group.go.
const (
	// Empty: the log belongs to no cluster. The node bootstraps a new cluster (bootstrap.go), or waits until a member of an existing
	// cluster connects.
	Empty State = iota
	// Retiring: the member's previous log is gone, or may have lost a vote or an acknowledged entry. The node picks a new replica
	// ID. Any remaining data is kept until every group has a quorum without this replica, because a forced recovery may need the data.
	Retiring
	// Resetting: the log is being replaced with an empty one (log.go).
	Resetting
	// Active: groups run on the log.
	Active
	// Replaced: another replica of this member has replaced this one, which no longer appears in any group's membership. The log is
	// fenced once a quorum of every group has confirmed that.
	Replaced
)

// Rejoin is the state machine that brings a node with an empty or lost log back into every group, in the role that its member
// had. One goroutine calls Step, executes the requests that it returns, and passes their responses to Step.
type Rejoin struct {
	node      *Node
	peers     func() []uint64
	state     State
	startedAt int64 // in Raft ticks, like all times in Rejoin
	round     int   // the number of rounds so far
	requests  []Request
	// waitReason describes what an Empty, Retiring or Resetting node is waiting for.
	waitReason string
	// isWriting is true while a WriteDisk request is pending. isDiskFull is true from a failed write until the next round.
	isWriting, isDiskFull bool

	configured []*configuredNode // the other nodes of the configuration
	// inboundPeer is a peer that connected recently, at dialedAt, with a cluster UUID that differs from ours. Ours may be empty.
	inboundPeer *NodeStatus
	dialedAt    int64
	// dialsForOtherReplicas maps each dialForOtherReplica to the time at which it was last seen.
	dialsForOtherReplicas map[dialForOtherReplica]int64

	record         clusterid.Record // the stored bootstrap proposals
	proposal       string           // the UUID that this node currently proposes
	proposalNumber int              // counts the changes of proposal

	// quorumCheck asks the peers whether each group has a quorum without this replica. It is set while Retiring or Replaced.
	quorumCheck *quorumCheck
	reset       *logReset // while Resetting
	groups      groupRejoins
}

// dialForOtherReplica records that a peer dialed this address expecting a different replica of this member. It proves that this
// node runs at the member's registered address. Only such a node may replace the old replica, so that a misconfigured node
// cannot take over a member.
type dialForOtherReplica struct{ peer, incarnation, target uint64 }

// dialMemory is how long a dial is remembered. Peers dial about once a second.
const dialMemory = 10 * time.Second

// Input is an event for Rejoin.Step. Exactly one field is set.
type Input struct {
	// Tick starts a round of periodic work. It is sent every half election timeout, and when the application starts a group.
	Tick bool
	// Hello is the handshake of an incoming connection, whether or not the connection is accepted.
	Hello    *transport.Handshake
	Response *Response
}

// A Request has one of these kinds, or one of package membership. Those are not negative.
const (
	// Probe requests the Status of the configured member Peer.
	Probe membership.RequestKind = -1 - iota
	// WriteDisk makes the caller of Rejoin.Step run Write with exclusive access to the log, and then wake the waiting groups. They
	// start as soon as the log has a UUID and is not retired.
	WriteDisk
)

// Request is work that Step asks for. Requests may run concurrently, and each needs exactly one Response.
type Request struct {
	membership.GroupRequest
	Write func() error

	// The remaining fields tell Step what the response is for.
	probed         *configuredNode
	proposalNumber int
	quorumCheck    *quorumCheck
	group          *drive.Group
}

// Response is the result of a Request.
type Response struct {
	Request
	Err    error
	Status NodeStatus
	Report membership.GroupReport
}

// Condition is the status of Rejoin: the reasons why the node cannot serve yet. Other goroutines read it.
type Condition struct {
	// WaitReason describes what a node without a usable log is waiting for.
	WaitReason string
	// Conflict says why the node rejects its own clients; see Rejoin.conflict.
	Conflict string
	// Foreign has the configured nodes that are in another cluster with the same name.
	Foreign  []*NodeStatus
	proposal string
}

// Condition returns the result of the last Rejoin.Step. The caller must not modify it.
func (n *Node) Condition() *Condition { return n.condition.Load() }

// New returns the state machine of a node whose log is open. peers returns the replicas that may be connected.
func New(n *Node, peers func() []uint64) *Rejoin {
	r := &Rejoin{node: n, peers: peers, state: Active, startedAt: n.ticks(),
		dialsForOtherReplicas: map[dialForOtherReplica]int64{}, groups: newGroupRejoins()}
	for _, member := range slices.Concat(n.Initial, n.Joining) {
		if member != n.Member {
			r.configured = append(r.configured, &configuredNode{member: member})
		}
	}
	if own := n.AdvertisedIdentity(); own.Cluster.UUID == "" {
		metadata, _ := n.WAL().Metadata()
		r.record, _ = clusterid.Decode(metadata, own.Cluster.Generation) // OpenLog has checked it
		r.state = Empty
	}
	return r
}

// Step handles one input and returns the resulting requests.
func (r *Rejoin) Step(in Input) []Request {
	switch {
	case in.Tick:
		r.startRound()
	case in.Hello != nil:
		r.handleHello(in.Hello)
	default:
		r.handleResponse(in.Response)
	}
	for !r.isWriting && !r.isDiskFull {
		before := r.state
		r.state = r.transition()
		if r.state == before {
			break
		}
	}
	r.probeDueNodes()
	r.publishCondition()
	requests := r.requests
	r.requests = nil
	return requests
}

// transition acts in the current state, and returns the next one.
func (r *Rejoin) transition() State {
	n := r.node
	isRetired := n.Retirement() != nil
	switch r.state {
	case Empty:
		if isRetired {
			r.publishBootstrapUUID("")
			return Retiring
		}
		return r.stepEmpty()
	case Retiring:
		return r.stepRetiring()
	case Resetting:
		return r.stepResetting()
	case Active:
		if isRetired {
			return Retiring
		}
		if r.isReplaced() {
			r.startQuorumCheck(r.groupsWithData())
			return Replaced
		}
		r.joinRecoveredCluster()
	case Replaced:
		if !r.isReplaced() {
			r.quorumCheck = nil
			return Active
		}
		if r.quorumCheck.isComplete() && !n.IsFencing() {
			group := slices.Sorted(maps.Keys(r.groups.replaced))[0]
			_ = n.Retire(group, fmt.Errorf("another data directory has replaced this one as member %d", n.Member))
		}
	}
	return r.state
}

var errDirectoryLost = errors.New("the data directory is empty, and the cluster already exists")

func (r *Rejoin) stepEmpty() State {
	n := r.node
	if n.HasUUID() {
		r.inboundPeer = nil
		n.Process.SetIdentity(n.AdvertisedIdentity().Handshake())
		return Active
	}
	if isStoringUUID := r.tryCompleteBootstrap(); isStoringUUID {
		return Empty
	}
	peer := r.peerToJoin()
	switch {
	case peer == nil && n.Join: // wait to be added
	case peer == nil:
		r.tryBootstrap() // does nothing while another initial member is silent or has data
	case !n.isConfirmedEmpty(): // stay Empty until StartGroup has checked for on-disk state
	case n.Join:
		r.pickReplicaID(&peer.Identity)
		r.reset = &logReset{}
		return Resetting
	default: // the cluster exists, so this member has lost its disk
		_ = n.Retire(0, errDirectoryLost) // returns only the cause
		r.publishBootstrapUUID("")
		return Retiring
	}
	return Empty
}

func (r *Rejoin) stepRetiring() State {
	n := r.node
	if n.Member > replicaid.RandomMemberMax {
		r.waitReason = fmt.Sprintf("automatic rejoin requires a member ID of at most %d", replicaid.RandomMemberMax)
		return Retiring
	}
	// Peers may reject the retired ID, so connect with the new one. The new ID is not stored until the quorum check below is complete.
	own := n.AdvertisedIdentity()
	retiredID := n.ID()
	if own.Cluster.UUID == "" { // the disk was lost, so a peer must identify the cluster
		if peer := r.peerToJoin(); peer != nil {
			r.pickReplicaID(&peer.Identity)
		}
	} else if own.ID == retiredID { // the WAL is corrupt, but still identifies the cluster
		r.pickReplicaID(own)
	}
	// Until a group has tried to start, it is unknown whether the directory has on-disk state.
	if n.AdvertisedIdentity().Cluster.UUID == "" || !n.hasAttemptedGroupStart() {
		r.waitReason = "the log is kept until the other members dial this node and confirm that they have a quorum"
		return Retiring
	}
	// Ask the peers whether each group with data here has a quorum without this node. Without data, the quorum check is complete at once.
	if r.quorumCheck == nil {
		r.startQuorumCheck(r.groupsWithData())
	}
	if !r.quorumCheck.isComplete() {
		return Retiring
	}
	r.reset = &logReset{retirement: n.Retirement(), hasData: len(r.quorumCheck.groups) > 0, reusesSnapshots: r.quorumCheck.membershipHasOldIncarnation}
	r.quorumCheck, r.waitReason = nil, "creating a new log"
	return Resetting
}

// isConfirmedEmpty reports whether the node is known to have no UUID and no data. Only a state machine can read its on-disk state, so
// isConfirmedEmpty is false until the application has started a group.
func (n *Node) isConfirmedEmpty() bool {
	return n.AdvertisedIdentity().Cluster.UUID == "" && n.Retirement() == nil && n.hasAttemptedGroupStart()
}

// hasAttemptedGroupStart reports whether the application has tried to start a group on a node that has no usable log.
func (n *Node) hasAttemptedGroupStart() bool { return len(n.deferredGroups()) > 0 }

// deferredGroups returns the groups whose start is or was deferred.
func (n *Node) deferredGroups() (groups []*drive.Group) {
	n.Process.Each(func(g *drive.Group) {
		if g.DeferredStart.Load() != nil {
			groups = append(groups, g)
		}
	})
	return groups
}

// handleHello records an incoming handshake that is addressed to this member.
func (r *Rejoin) handleHello(h *transport.Handshake) {
	n, s := r.node, DecodeStatus(*h)
	own := n.AdvertisedIdentity()
	switch {
	case s.Cluster.Name != n.ClusterName || !replicaid.Same(h.Target, n.Member):
		return
	case own.SameCluster(&s.Identity):
		if h.Target != own.ID && !h.IsProbe {
			r.dialsForOtherReplicas[dialForOtherReplica{s.ID, s.Incarnation, h.Target}] = n.ticks()
		}
		return
	case s.Cluster.UUID != "" && r.prefersInbound(&s):
		r.inboundPeer, r.dialedAt = &s, n.ticks()
	}
	for _, c := range r.configured {
		hasChanged := s.Identity != c.hello.Identity || s.IsEmpty != c.hello.IsEmpty || s.Proposal != c.hello.Proposal
		if c.member == replicaid.Member(s.ID) && hasChanged {
			c.hello, c.isDue = s, true
		}
	}
}

// prefersInbound reports whether s should replace r.inboundPeer. A cluster that lists this member is preferred, then a later
// generation.
func (r *Rejoin) prefersInbound(s *NodeStatus) bool {
	if r.inboundPeer == nil || s.ReceiverIsMember != r.inboundPeer.ReceiverIsMember {
		return r.inboundPeer == nil || s.ReceiverIsMember
	}
	return s.Cluster.Generation >= r.inboundPeer.Cluster.Generation
}

// peerToJoin returns a node of the cluster that this node may join, or nil. That cluster must list this member and must have
// dialled it, and no configured node may be in a different cluster of the same or a later generation.
func (r *Rejoin) peerToJoin() *NodeStatus {
	n, s := r.node, r.inboundPeer
	if s == nil || !s.ReceiverIsMember {
		return nil
	}
	own := n.AdvertisedIdentity().Cluster.Generation
	if s.Cluster.Generation < own {
		return nil
	}
	if s.Cluster.Generation > own && n.isUnidentified.Load() {
		return nil // the log's volume may not be mounted yet, and its old data must not enter a later generation
	}
	isCurrent := func(other *NodeStatus) bool { return other.Cluster.Generation >= s.Cluster.Generation }
	foreign := r.foreignNodes(&s.Identity)
	if slices.ContainsFunc(foreign, isCurrent) {
		return nil
	}

	// Until a later generation has had an election, it may be one member that was restored by mistake.
	// A node that joined it could not return to the earlier one.
	knowsEarlier := len(foreign) > 0 || n.AdvertisedIdentity().Cluster.UUID != ""
	if knowsEarlier && !s.HasEntries {
		return nil
	}

	// A restored copy of this cluster has a later generation too, but its members are not at the configured addresses.
	isElsewhere := func(c *configuredNode) bool {
		return c.member == replicaid.Member(s.ID) && c.isReachable && (c.status == nil || !c.status.SameCluster(&s.Identity))
	}
	if slices.ContainsFunc(r.configured, isElsewhere) {
		return nil
	}
	isUnknown := func(c *configuredNode) bool { return !c.wasProbed }
	if n.ticks()-r.startedAt < int64(n.ElectionTicks) && slices.ContainsFunc(r.configured, isUnknown) {
		return nil
	}
	return s
}

// pickReplicaID chooses the identity of the node's new log, in the cluster of the given identity, and reconnects with it.
func (r *Rejoin) pickReplicaID(of *drive.Identity) {
	n := r.node
	next := &drive.Identity{Cluster: of.Cluster, Created: of.Created, Root: of.Root, Origin: of.Origin, ID: n.Member,
		Incarnation: n.AdvertisedIdentity().Incarnation}
	if n.Member <= replicaid.RandomMemberMax {
		next.ID = replicaid.New(n.Member, n.Process.Random())
	}
	// A log with data needs a new incarnation; an empty log got one when it was created.
	if len(r.groupsWithData()) > 0 {
		next.Incarnation = n.Process.Random() | 1 // never 0, which means unknown
	}
	r.inboundPeer = nil
	n.SetAdvertisedIdentity(next)
	n.Process.SetIdentity(next.Handshake())
}

func (r *Rejoin) stepResetting() State {
	n, reset := r.node, r.reset
	if reset.isOutdated(n) {
		r.reset = nil
		return Retiring
	}
	if !reset.isDone {
		r.writeDisk(func() error { return reset.run(n) })
		return Resetting
	}
	n.logger.Info("new log created", "uuid", n.AdvertisedIdentity().Cluster.UUID, "old_one_kept", reset.hasData,
		"snapshots_used", reset.reusesSnapshots)
	if reset.retirement != nil {
		n.Process.Emit(drive.Notification{Kind: drive.LogReset, Detail: reset.retirement.Cause.Error()})
	}
	r.reset = nil
	return Active
}

// joinRecoveredCluster moves a replica without data to a later generation of its cluster. After the loss of a quorum, members
// with new disks are often already running when the operator runs `connect recover` on the surviving member.
func (r *Rejoin) joinRecoveredCluster() {
	n, peer := r.node, r.peerToJoin()
	if peer == nil || peer.Cluster.Generation <= n.AdvertisedIdentity().Cluster.Generation || !peer.Cluster.IsDerived() {
		return
	}
	if !replicaid.JoinedAfterBootstrap(n.ID()) || len(r.groupsWithData()) > 0 {
		return
	}
	r.inboundPeer = nil
	r.writeDisk(func() error {
		return n.Process.RunOnLogWriter(func() error { return n.adoptGeneration(peer.Cluster, peer.Root) })
	})
}

// groupsWithData returns the sorted IDs of the groups that may have data in the directory, except for evicted shards.
func (r *Rejoin) groupsWithData() []uint64 {
	n, isUnidentified := r.node, r.node.isUnidentified.Load()
	contents := n.Directory.Contents()
	ids := slices.Concat(n.WAL().Groups(), contents.Snapshots)
	if isUnidentified {
		ids = append(ids, contents.States...)
	}
	for _, g := range n.deferredGroups() {
		if isUnidentified || g.Startup.HasState() {
			ids = append(ids, g.ID)
		}
	}
	ids = slices.DeleteFunc(ids, n.HasTombstone)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// A node that waits for the bootstrap logs the reason in round firstLogRound, and then every logRounds rounds.
const (
	firstLogRound = 4
	logRounds     = 60
)

// startRound expires old dials, and repeats probes and requests.
func (r *Rejoin) startRound() {
	n := r.node
	isExpired := func(at int64) bool { return time.Duration(n.ticks()-at)*n.Tick > dialMemory }
	maps.DeleteFunc(r.dialsForOtherReplicas, func(_ dialForOtherReplica, at int64) bool { return isExpired(at) })
	if isExpired(r.dialedAt) {
		r.inboundPeer = nil
	}
	if n.AdvertisedIdentity().Cluster.UUID == "" || r.round%probeRounds == 0 {
		for _, c := range r.configured {
			c.isDue = true
		}
	}
	if r.state == Empty && r.waitReason != "" && r.round%logRounds == firstLogRound {
		n.logger.Info("waiting for the bootstrap", "reason", r.waitReason)
	}
	r.isDiskFull = false
	r.continueQuorumCheck()
	r.inspectGroups()
	r.round++
}

func (r *Rejoin) request(request Request) { r.requests = append(r.requests, request) }

// writeDisk requests a write. No transition runs until it has finished, so write may modify fields that only transitions use.
func (r *Rejoin) writeDisk(write func() error) {
	r.isWriting = true
	r.request(Request{GroupRequest: membership.GroupRequest{Kind: WriteDisk}, Write: write})
}

func (r *Rejoin) handleResponse(response *Response) {
	switch {
	case response.Kind == Probe:
		r.handleProbeResponse(response)
	case response.quorumCheck != nil:
		r.handleQuorumCheckResponse(response)
	case response.group != nil:
		r.handleGroupResponse(response)
	case response.Err == nil:
		r.isWriting = false
	case errors.Is(response.Err, wal.ErrDiskFull):
		r.isWriting, r.isDiskFull = false, true
		r.setWaitReason("the disk is too full for a new log; to free space, move the retired log (wal.ended) to another disk")
	default:
		r.node.Process.Fail(fmt.Errorf("node %d: prepare the log: %w", r.node.Member, response.Err))
	}
}

func (r *Rejoin) setWaitReason(what string) {
	if what != r.waitReason {
		r.node.logger.Warn("waiting to create a new log", "reason", what)
	}
	r.waitReason = what
}

// RetirementError describes why the replica is retired and what the node is waiting for. It returns nil if the replica is not
// retired.
func (n *Node) RetirementError() error {
	retirement := n.Retirement()
	if retirement == nil {
		return nil
	}
	if waits := n.Condition().WaitReason; waits != "" {
		return fmt.Errorf("%w: %w: %s", drive.ErrRejoining, retirement.Cause, waits)
	}
	return fmt.Errorf("%w: %w", drive.ErrRejoining, retirement.Cause)
}
