package drive

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// RejoinState is a state of Rejoin.
type RejoinState int

// The states of a node. An Active node also has a state in each group: see rejoingroup.go.
const (
	// Empty: the log belongs to no cluster. The node bootstraps one (bootstrap.go), or waits until one dials it.
	Empty RejoinState = iota
	// Retiring: the log may have lost a vote or an acknowledgement. It is kept until every group has a quorum without it, because a
	// recovery may need it.
	Retiring
	// Resetting: the log is being replaced with an empty one (identity.go).
	Resetting
	// Active: groups run on the log.
	Active
	// Replaced: another replica has the member's place, and no group seems to list this one. The log is fenced once a quorum of every
	// group has confirmed that.
	Replaced
)

// Rejoin is the state machine that takes a node from an empty or lost log to its member's role in every group. One goroutine calls
// Step, executes the requests that it returns, and passes their responses to Step.
//
// A member that has lost its disk takes these steps:
//
//  1. Empty. Its groups wait. It does not bootstrap, because that needs all initial members to report empty directories. They keep
//     dialling its address. It rejects their connections, but their hellos tell it of the cluster.
//  2. Retiring. It adopts the cluster's UUID, draws a replica ID, and connects: peers accept any new ID with their UUID.
//  3. Resetting. It creates a log with that identity. Its groups then start empty.
//  4. Active. At each tick, inspectGroups asks the leaders to add it as a learner, and later to make it a voter.
type Rejoin struct {
	node      *Node
	state     RejoinState
	startedAt int64 // as Peers.Ticks, like all times here
	round     int   // counts the inputs that are ticks
	requests  []RejoinRequest
	// waits says what an Empty, Retiring or Resetting node waits for.
	waits string
	// isWriting is set during a request for the disk. isDiskFull is set after one has failed, until the next tick.
	isWriting, isDiskFull bool

	configured []*configuredNode // all but this node
	// caller is a node of another cluster that has dialled this one, at calledAt. Any cluster is another one while this node is Empty.
	caller   *NodeStatus
	calledAt int64
	// misdials has the time at which each was last seen.
	misdials map[misdial]int64

	record         clusterid.Record // as stored while the node is Empty
	proposal       string           // as published
	proposalNumber int              // counts the changes of proposal

	survey *survey   // while Retiring or Replaced
	reset  *logReset // while Resetting
	groups groupRejoins
}

// misdial is a peer of this cluster that dials this address for another replica of the member. It shows that this node
// runs where the cluster expects the member.
type misdial struct{ peer, incarnation, target uint64 }

// dialMemory is how long a dial is remembered. Peers dial about once a second.
const dialMemory = 10 * time.Second

// RejoinInput is something that has happened. Exactly one field is set.
type RejoinInput struct {
	// Tick is due every half election timeout, and when the program has started a group.
	Tick bool
	// Hello is from a node that has dialled this one, whether or not the connection is accepted.
	Hello    *transport.Handshake
	Response *RejoinResponse
}

// RequestKind says what a RejoinRequest asks for.
type RequestKind int

const (
	// Probe asks for the Status of the configured member Peer.
	Probe RequestKind = iota
	// Inspect asks Peer for a Report on Group, with a short timeout.
	Inspect
	// InspectLeader is Inspect for the presumed leader. It also asks for this replica's progress, which may take longer.
	InspectLeader
	// ChangeMembers asks the leader Peer to make Changes on Version of the membership, and to store Members with them. The leader
	// proposes them as one Raft configuration change, and leaves a joint configuration by itself.
	ChangeMembers
	// WriteDisk asks to call Write while no group starts or reads the log, and then to wake the groups that wait. They start as
	// soon as the log has a UUID and is not retired.
	WriteDisk
)

// RejoinRequest is work that Step asks for. Requests may run concurrently, and each needs exactly one RejoinResponse.
type RejoinRequest struct {
	Kind        RequestKind
	Peer, Group uint64
	Version     uint64
	Changes     []*pb.ConfChangeSingle
	Members     []apply.Member
	Write       func() error

	// The remaining fields tell Step what the response is for.
	probed         *configuredNode
	proposalNumber int
	survey         *survey
	group          *Group
}

// RejoinResponse is the result of a RejoinRequest.
type RejoinResponse struct {
	RejoinRequest
	Err    error
	Status NodeStatus
	Report GroupReport
}

// GroupReport is what a peer knows of a group.
type GroupReport struct {
	Membership *apply.Membership // as applied there; nil with an error
	Leader     uint64
	IsRemoved  bool // the group was removed from the cluster
	// Leads says that the peer leads, and has applied an entry of its term. Only then are Connected and CaughtUp set.
	Leads     bool
	Connected []uint64 // the replicas that the leader is connected to
	CaughtUp  bool     // the replica that asks lacks only a few entries
}

// Condition is what Rejoin publishes to other goroutines.
type Condition struct {
	// Waits says what a node without a usable log waits for.
	Waits string
	// Conflict says why the node rejects its own clients; see Rejoin.conflict.
	Conflict string
	// Foreign has the configured nodes that are in another cluster with the same name.
	Foreign  []*NodeStatus
	proposal string
}

// Condition returns the result of the last Rejoin.Step. The caller must not modify it.
func (n *Node) Condition() *Condition {
	if c := n.condition.Load(); c != nil {
		return c
	}
	return &Condition{}
}

// NewRejoin returns the state machine of a node whose log is open.
func NewRejoin(n *Node) *Rejoin {
	r := &Rejoin{node: n, state: Active, startedAt: n.Peers.Ticks(), misdials: map[misdial]int64{}, groups: newGroupRejoins()}
	for _, member := range slices.Concat(n.Initial, n.Joining) {
		if member != n.Member {
			r.configured = append(r.configured, &configuredNode{member: member})
		}
	}
	if own := n.Identity(); own.Cluster.UUID == "" {
		metadata, _ := n.Wal().Metadata()
		r.record, _ = clusterid.Decode(metadata, own.Cluster.Generation) // OpenLog has checked it
		r.state = Empty
	}
	return r
}

// Step takes one input, and returns the requests that follow from it.
func (r *Rejoin) Step(in RejoinInput) []RejoinRequest {
	switch {
	case in.Tick:
		r.tick()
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

// transition acts in the present state, and returns the next one.
func (r *Rejoin) transition() RejoinState {
	n := r.node
	isRetired := n.Retirement() != nil
	switch r.state {
	case Empty:
		if isRetired {
			r.publishProposal("")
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
			r.startSurvey(r.groupsWithData())
			return Replaced
		}
		r.followRecovery()
	case Replaced:
		if !r.isReplaced() {
			r.survey = nil
			return Active
		}
		if r.survey.isComplete() && !n.replica.Load().isFencing.Load() {
			_ = n.Retire(sortedKeys(r.groups.replaced)[0], fmt.Errorf("another data directory has replaced this one as member %d", n.Member))
		}
	}
	return r.state
}

var errDirectoryLost = errors.New("the data directory is empty, and the cluster already exists")

func (r *Rejoin) stepEmpty() RejoinState {
	n := r.node
	if n.replica.Load().hasUUID {
		r.caller = nil
		n.Process.SetIdentity(n.Identity().Handshake())
		return Active
	}
	if r.completeBootstrap() {
		return Empty
	}
	cluster := r.clusterToJoin()
	switch {
	case cluster == nil && n.Join: // wait to be added
	case cluster == nil:
		r.bootstrap() // does nothing while another initial member is silent or has data
	case !n.isEmpty(): // wait until the program has started a group, which may find a state on disk
	case n.Join:
		r.drawID(&cluster.Identity)
		r.reset = &logReset{}
		return Resetting
	default:
		_ = n.Retire(0, errDirectoryLost)
		r.publishProposal("")
		return Retiring
	}
	return Empty
}

func (r *Rejoin) stepRetiring() RejoinState {
	n := r.node
	if n.Member > replicaid.RandomMemberMax {
		r.waits = fmt.Sprintf("only members up to %d rejoin by themselves", replicaid.RandomMemberMax)
		return Retiring
	}
	// Peers may refuse the retired replica, so the node asks them under its next ID. It stores nothing until they have responded.
	own := n.Identity()
	hasNextID := own.ID != n.ID() // n.ID is that of the log
	if own.Cluster.UUID == "" {
		if cluster := r.clusterToJoin(); cluster != nil {
			r.drawID(&cluster.Identity)
		}
	} else if !hasNextID {
		r.drawID(own)
	}
	if n.Identity().Cluster.UUID == "" || len(n.waitingGroups()) == 0 {
		r.waits = "nothing is changed until the other members dial this node and have a quorum without it"
		return Retiring
	}
	// Ask the peers whether each group with data here has a quorum without this node. Without data, the survey is complete at once.
	if r.survey == nil {
		r.startSurvey(r.groupsWithData())
	}
	if !r.survey.isComplete() {
		return Retiring
	}
	r.reset = &logReset{retirement: n.Retirement(), hasData: r.survey.passed > 0, keepsSnapshots: r.survey.knowsLog}
	r.survey, r.waits = nil, "creating a new log"
	return Resetting
}

// isEmpty reports whether the node is known to have no UUID and no data. Only a group can find a state on disk, so that is unknown until
// the program has started one.
func (n *Node) isEmpty() bool {
	return n.Identity().Cluster.UUID == "" && n.Retirement() == nil && len(n.waitingGroups()) > 0
}

// waitingGroups returns the groups that the program has started, and that wait for peers or did so.
func (n *Node) waitingGroups() (groups []*Group) {
	n.Process.Each(func(g *Group) {
		if g.Startup.Load() != nil {
			groups = append(groups, g)
		}
	})
	return groups
}

// handleHello records that another node has dialled this one for its member number.
func (r *Rejoin) handleHello(h *transport.Handshake) {
	n, s := r.node, DecodeStatus(*h)
	own := n.Identity()
	switch {
	case s.Cluster.Name != n.ClusterName || !replicaid.Same(h.Target, n.Member):
		return
	case own.SameCluster(&s.Identity):
		if h.Target != own.ID && !h.IsProbe {
			r.misdials[misdial{s.ID, s.Incarnation, h.Target}] = n.Peers.Ticks()
		}
		return
	case s.Cluster.UUID != "" && r.prefersCaller(&s):
		r.caller, r.calledAt = &s, n.Peers.Ticks()
	}
	for _, c := range r.configured {
		hasChanged := s.Identity != c.hello.Identity || s.IsEmpty != c.hello.IsEmpty || s.Proposal != c.hello.Proposal
		if c.member == replicaid.Member(s.ID) && hasChanged {
			c.hello, c.isDue = s, true
		}
	}
}

// prefersCaller reports whether a node of another cluster matters at least as much as the one that has dialled before.
func (r *Rejoin) prefersCaller(s *NodeStatus) bool {
	if r.caller == nil || s.Lists != r.caller.Lists {
		return r.caller == nil || s.Lists
	}
	return s.Cluster.Generation >= r.caller.Cluster.Generation
}

// clusterToJoin returns a node whose cluster this node can join without having a UUID, or nil. That cluster has this member, and has
// dialled it at this address. No configured node is in another cluster, unless that one is superseded.
func (r *Rejoin) clusterToJoin() *NodeStatus {
	n, s := r.node, r.caller
	if s == nil || !s.Lists { // the caller says whether its cluster lists this member
		return nil
	}
	own := n.Identity().Cluster.Generation
	if s.Cluster.Generation < own {
		return nil
	}
	if s.Cluster.Generation > own && n.replica.Load().isUnidentified {
		return nil // the log may only be mounted late, and must not change its generation
	}
	isCurrent := func(other *NodeStatus) bool { return other.Cluster.Generation >= s.Cluster.Generation }
	if slices.ContainsFunc(r.foreignNodes(&s.Identity), isCurrent) {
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
	if n.Peers.Ticks()-r.startedAt < int64(n.ElectionTicks) && slices.ContainsFunc(r.configured, isUnknown) {
		return nil
	}
	return s
}

// drawID gives the node the identity of its next log, in the cluster of another identity.
func (r *Rejoin) drawID(of *Identity) {
	n := r.node
	next := &Identity{Cluster: of.Cluster, Created: of.Created, Origin: of.Origin, ID: n.Member, Incarnation: n.Identity().Incarnation}
	if n.Member <= replicaid.RandomMemberMax {
		next.ID = replicaid.New(n.Member, n.Process.Random())
	}
	if len(r.groupsWithData()) > 0 {
		next.Incarnation = n.Process.Random() | 1
	}
	r.caller = nil
	n.identity.Store(next)
	n.Process.SetIdentity(next.Handshake())
}

func (r *Rejoin) stepResetting() RejoinState {
	n, reset := r.node, r.reset
	if reset.isOutdated(n) {
		r.reset = nil
		return Retiring
	}
	if !reset.isDone {
		r.writeDisk(func() error { return reset.run(n) })
		return Resetting
	}
	n.Log.Info("new log created", "uuid", n.Identity().Cluster.UUID, "old_one_kept", reset.hasData, "snapshots_used", reset.keepsSnapshots)
	if reset.retirement != nil {
		n.Process.Emit(Notification{Kind: LogReset, Detail: reset.retirement.Cause.Error()})
	}
	r.reset = nil
	return Active
}

// followRecovery moves a replica that has stored nothing to a later generation of its cluster. Members with new disks usually run,
// and wait for a quorum, while the operator recovers the last member with data.
func (r *Rejoin) followRecovery() {
	n, cluster := r.node, r.clusterToJoin()
	if cluster == nil || cluster.Cluster.Generation <= n.Identity().Cluster.Generation || !cluster.Cluster.IsDerived() {
		return
	}
	if !replicaid.IsRandom(n.ID()) || len(r.groupsWithData()) > 0 {
		return
	}
	r.caller = nil
	r.writeDisk(func() error {
		return n.Process.RunOnLogWriter(func() error { return n.adoptGeneration(cluster.Cluster) })
	})
}

// groupsWithData returns the groups of which the data directory may have something, in order.
func (r *Rejoin) groupsWithData() []uint64 {
	n, isUnidentified := r.node, r.node.replica.Load().isUnidentified
	contents := n.Directory.Contents()
	ids := slices.Concat(n.Wal().Groups(), contents.Snapshots)
	if isUnidentified {
		ids = append(ids, contents.States...)
	}
	for _, g := range n.waitingGroups() {
		if isUnidentified || g.HasState() {
			ids = append(ids, g.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// logRounds is the number of ticks between two log lines of a node that waits for the bootstrap.
const logRounds = 60

func (r *Rejoin) tick() {
	n := r.node
	isExpired := func(at int64) bool { return time.Duration(n.Peers.Ticks()-at)*n.Tick > dialMemory }
	maps.DeleteFunc(r.misdials, func(_ misdial, at int64) bool { return isExpired(at) })
	if isExpired(r.calledAt) {
		r.caller = nil
	}
	if n.Identity().Cluster.UUID == "" || r.round%probeRounds == 0 {
		for _, c := range r.configured {
			c.isDue = true
		}
	}
	if r.state == Empty && r.waits != "" && r.round%logRounds == probeRounds {
		n.Log.Info("waiting for the bootstrap", "reason", r.waits)
	}
	r.isDiskFull = false
	r.continueSurvey()
	r.inspectGroups()
	r.round++
}

func (r *Rejoin) request(request RejoinRequest) { r.requests = append(r.requests, request) }

// writeDisk requests a write. There is no transition until it has ended, so write may change what only transitions use.
func (r *Rejoin) writeDisk(write func() error) {
	r.isWriting = true
	r.request(RejoinRequest{Kind: WriteDisk, Write: write})
}

func (r *Rejoin) handleResponse(response *RejoinResponse) {
	switch {
	case response.Kind == Probe:
		r.handleProbeResponse(response)
	case response.survey != nil:
		r.handleSurveyResponse(response)
	case response.group != nil:
		r.handleGroupResponse(response)
	case response.Err == nil:
		r.isWriting = false
	case errors.Is(response.Err, wal.ErrDiskFull):
		r.isWriting, r.isDiskFull = false, true
		r.setWaits("the disk is too full for a new log; a retired log (wal.ended) can be moved away")
	default:
		r.node.Process.Fail(fmt.Errorf("node %d: prepare the log: %w", r.node.Member, response.Err))
	}
}

func (r *Rejoin) setWaits(what string) {
	if what != r.waits {
		r.node.Log.Warn("waiting to create a new log", "reason", what)
	}
	r.waits = what
}

// RetirementError says what a node waits for whose replica is retired. It returns nil for any other node.
func (n *Node) RetirementError() error {
	retirement := n.Retirement()
	if retirement == nil {
		return nil
	}
	if waits := n.Condition().Waits; waits != "" {
		return fmt.Errorf("%w: %w: %s", ErrNewDisk, retirement.Cause, waits)
	}
	return fmt.Errorf("%w: %w", ErrNewDisk, retirement.Cause)
}
