package rejoin

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
)

// A new replica replaces the previous replicas of its member by asking each group's leader for ordinary configuration changes.
// So Raft's safety does not depend on this file. The leader rejects a change unless a quorum of both the old and the new voters
// is reachable.
//
// The progress in a group is derived from the group's membership alone, so it needs no storage and survives a crash.
//
// In a sharded cluster, a replica rejoins only group 1. The planner then replaces its predecessors in the shards.

// groupState is this replica's stage of the rejoin in one group.
type groupState int

const (
	// memberAbsent: the group has no replica of this member. Only an operator can add one.
	memberAbsent groupState = iota
	// joining: the group lists only other replicas of this member. This replica asks to be added as a learner.
	joining
	// learning: this replica is a learner, and its predecessor is still a voter. Once it has caught up, it asks for a joint
	// configuration change that promotes it and removes the predecessor.
	learning
	// promoting: the group is in a joint configuration.
	promoting
	// joined: this replica has the member's role. It asks to remove any remaining predecessor.
	joined
)

func stateIn(c *pb.ConfState, self uint64) groupState {
	others := drive.OtherReplicas(c, self)
	votes := func(id uint64) bool { return slices.Contains(c.GetVoters(), id) }
	switch {
	case !drive.IsMember(c, self) && len(others) == 0:
		return memberAbsent
	case !drive.IsMember(c, self):
		return joining
	case len(c.GetVotersOutgoing()) > 0:
		return promoting
	case !votes(self) && slices.ContainsFunc(others, votes):
		return learning
	}
	return joined
}

// rejoinStatus is the result of the last report of a group's leader.
type rejoinStatus struct {
	state   groupState
	version uint64 // the version of the reported membership
	// waitReason describes what the replica is waiting for. It is empty if there is no predecessor to replace.
	waitReason string
	// addressConfirmed is true if this node runs at the member's registered address. The evidence is a dial from another member, or
	// a group that already lists this replica.
	addressConfirmed bool
}

// progressIn returns the leader's latest report on this replica during a rejoin, or nil.
func (n *Node) progressIn(group uint64) *rejoinStatus {
	if slot := (*n.progress.Load())[group]; slot != nil {
		return slot.Load()
	}
	return nil
}

// swapProgress sets the result of progressIn, and returns the previous one. Only Rejoin.Step calls it.
func (n *Node) swapProgress(group uint64, p *rejoinStatus) *rejoinStatus {
	slots := *n.progress.Load()
	if slot := slots[group]; slot != nil {
		return slot.Swap(p)
	}
	if p != nil {
		// All groups usually rejoin together, so they get their slots at once. Removed groups lose theirs.
		next := map[uint64]*atomic.Pointer[rejoinStatus]{group: {}}
		n.Process.Each(func(g *drive.Group) { next[g.ID] = cmp.Or(slots[g.ID], new(atomic.Pointer[rejoinStatus])) })
		next[group].Store(p)
		n.progress.Store(&next)
	}
	return nil
}

// groupRejoins is the per-group state of Rejoin.
type groupRejoins struct {
	requestPending map[uint64]bool // by group: a request is pending
	// replaced has the groups in which another replica has taken the place of this one.
	replaced map[uint64]bool
	// lastSeenAt maps each other replica of this member to the last time a leader was connected to it. For a replica that was never
	// seen connected, it holds the time at which a leader first listed that replica.
	lastSeenAt map[uint64]int64
	// isListedInAnyGroup is true if at least one group lists this replica.
	isListedInAnyGroup bool
}

func newGroupRejoins() groupRejoins {
	return groupRejoins{requestPending: map[uint64]bool{}, replaced: map[uint64]bool{}, lastSeenAt: map[uint64]int64{}}
}

// appliedVersion returns the version of a group's membership on this node.
func (n *Node) appliedVersion(group uint64) (version uint64) {
	n.Process.Each(func(g *drive.Group) {
		if g.ID == group {
			version = g.Applier.Membership().Version
		}
	})
	return version
}

// memberAbsentRounds is the number of rounds between two requests to a group that does not have this member.
const memberAbsentRounds = 10

// inspectGroups requests a report for each group in which the rejoin is not complete. The leader's report is handled by
// stepGroup.
func (r *Rejoin) inspectGroups() {
	n := r.node
	peers := slices.Sorted(slices.Values(r.peers()))
	r.groups.isListedInAnyGroup = false
	n.Process.Each(func(g *drive.Group) {
		if !g.Started.Load() || g.Failure() != nil || n.IsShard(g.ID) {
			return
		}
		if !g.Removal.NodeRemoved() && drive.IsMember(g.Applier.Membership().ConfState, n.ID()) {
			r.groups.isListedInAnyGroup = true
		}
		progress, leader := n.progressIn(g.ID), g.Leader.Load()
		switch {
		case !r.needsReport(g):
			n.swapProgress(g.ID, nil)
			delete(r.groups.replaced, g.ID)
		case r.groups.requestPending[g.ID]: // wait for the pending response
		case progress != nil && progress.state == memberAbsent && r.round%memberAbsentRounds != 0: // poll less often
		case leader != 0 && !g.Removal.NodeRemoved():
			r.queryGroup(g, membership.GroupRequest{Kind: membership.InspectLeader, Peer: leader, Joining: []uint64{n.ID()}})
		case len(peers) > 0: // a replica outside the group gets no heartbeats, so ask any peer for the leader
			r.queryGroup(g, membership.GroupRequest{Kind: membership.Inspect, Peer: peers[n.Process.Random()%uint64(len(peers))]})
		}
	})
}

func (r *Rejoin) needsReport(g *drive.Group) bool {
	self, members := r.node.ID(), g.Applier.Membership().ConfState
	switch {
	case len(r.dialsForOtherReplicas) > 0 && (g.Leader.Load() == 0 || g.Removal.NodeRemoved()):
		return true // this replica may have been replaced
	case g.Removal.NodeRemoved():
		return false
	case drive.IsMember(members, self):
		return len(drive.OtherReplicas(members, self)) > 0
	}
	return replicaid.JoinedAfterBootstrap(self)
}

func (r *Rejoin) queryGroup(g *drive.Group, request membership.GroupRequest) {
	request.Group = g.ID
	r.groups.requestPending[g.ID] = true
	r.request(Request{GroupRequest: request, group: g})
}

func (r *Rejoin) handleGroupResponse(response *Response) {
	g, report := response.group, &response.Report
	delete(r.groups.requestPending, g.ID)
	if response.Err != nil {
		g.Logger.Debug("rejoin attempt failed", "error", response.Err)
		return
	}
	if response.Kind == membership.ChangeMembers {
		return
	}
	if len(predecessors(report.Membership, r.node.ID())) > 0 {
		r.node.hasPredecessor.Store(true)
	}
	switch {
	case response.Kind == membership.Inspect && report.Leader != 0:
		r.queryGroup(g, membership.GroupRequest{Kind: membership.InspectLeader, Peer: report.Leader, Joining: []uint64{r.node.ID()}})
	case response.Kind == membership.InspectLeader && report.IsLeader:
		r.stepGroup(g, response.Peer, report)
	}
}

// predecessors returns the other replicas of self's member, except for a placeholder. If an operator adds a node that is not
// running yet, its replica ID is unknown, so its member ID is added as a placeholder learner.
func predecessors(members *apply.Membership, self uint64) []uint64 {
	return slices.DeleteFunc(drive.OtherReplicas(members.ConfState, self), func(id uint64) bool {
		m, _ := members.Member(id)
		return !replicaid.JoinedAfterBootstrap(id) && m.Incarnation == 0 && slices.Contains(members.ConfState.GetLearners(), id)
	})
}

const (
	catchingUp    = "catching up"
	needsOperator = `replace_after is "never", waiting for an operator`
)

// stepGroup handles the report of a group's leader, and requests the next configuration change if there is one.
func (r *Rejoin) stepGroup(g *drive.Group, leader uint64, report *membership.GroupReport) {
	n, self, members := r.node, r.node.ID(), report.Membership
	applied := g.Applier.Membership()
	p := rejoinStatus{state: stateIn(members.ConfState, self), version: members.Version}
	isListed := drive.IsMember(members.ConfState, self)
	if !isListed && drive.IsMember(applied.ConfState, self) && members.Version <= applied.Version {
		return // a stale report from a deposed leader
	}
	wasDialed := r.wasDialedForOtherReplica(members)
	p.addressConfirmed = isListed || wasDialed || r.groups.isListedInAnyGroup
	obstacle := r.replacementBlocker(report, p.addressConfirmed)

	// Publish the progress for the status.
	hasPredecessor := len(predecessors(members, self)) > 0
	isCatchingUpAfterManualAdd := obstacle == needsOperator && isListed && !report.ProgressOf(self).IsCaughtUp()
	switch {
	case !hasPredecessor:
	case obstacle == "" || isCatchingUpAfterManualAdd:
		p.waitReason = catchingUp
	default:
		p.waitReason = obstacle
	}
	before := n.swapProgress(g.ID, &p)
	if p.waitReason != "" && (before == nil || before.waitReason != p.waitReason) {
		g.Logger.Info("rejoining with a new disk", "state", p.waitReason)
	}

	// Detect the opposite case: this replica is the old one, and another has replaced it.
	wasListed := !replicaid.JoinedAfterBootstrap(self) || g.Removal.NodeRemoved() || drive.IsMember(applied.ConfState, self)
	delete(r.groups.replaced, g.ID)
	if p.state == joining && hasPredecessor && wasListed && wasDialed {
		r.groups.replaced[g.ID] = true
	}

	if obstacle != "" || r.isReplaced() {
		return
	}
	if step := n.rejoinStep(p.state, report); len(step.Changes) > 0 {
		r.queryGroup(g, membership.GroupRequest{Kind: membership.ChangeMembers, Peer: leader, ConfStep: step})
	}
}

// rejoinStep returns the next step in a group, which is empty if the replica has to wait.
func (n *Node) rejoinStep(state groupState, report *membership.GroupReport) membership.ConfStep {
	self, members := n.ID(), report.Membership
	step, remove := membership.ConfStep{Version: members.Version}, drive.OtherReplicas(members.ConfState, self)
	switch {
	case drive.IsJoint(members) || state == memberAbsent:
		return membership.ConfStep{}
	case state == joining:
		m, _ := members.Member(remove[0]) // copy the predecessor's addresses
		m.ID, m.Incarnation = self, n.AdvertisedIdentity().Incarnation
		step.Members = []apply.Member{m}
		step.Add(pb.ConfChangeAddLearnerNode, self)
		// A voting predecessor is removed only in the promotion, so that the number of voters never changes.
		remove = slices.DeleteFunc(remove, func(id uint64) bool { return slices.Contains(members.ConfState.GetVoters(), id) })
	case state == learning && !report.ProgressOf(self).IsCaughtUp():
		return membership.ConfStep{}
	case state == learning:
		step.Add(pb.ConfChangeAddNode, self)
	}
	step.Add(pb.ConfChangeRemoveNode, remove...)
	return step
}

// wasDialedForOtherReplica reports whether a listed peer has dialed this address expecting another listed replica.
func (r *Rejoin) wasDialedForOtherReplica(members *apply.Membership) bool {
	for dial := range r.dialsForOtherReplicas {
		peer, _ := members.Member(dial.peer)
		isMember := drive.IsMember(members.ConfState, dial.peer) && (peer.Incarnation == 0 || peer.Incarnation == dial.incarnation)
		if isMember && drive.IsMember(members.ConfState, dial.target) {
			return true
		}
	}
	return false
}

// replacementBlocker returns why the predecessors cannot be replaced yet, or "" if they can.
func (r *Rejoin) replacementBlocker(report *membership.GroupReport, addressConfirmed bool) string {
	n, now := r.node, r.node.ticks()
	others := drive.OtherReplicas(report.Membership.ConfState, n.ID())
	isConnected := func(id uint64) bool { return report.ProgressOf(id).Connected }
	silence := n.ReplaceAfter // the shortest time since one of the other replicas was seen, capped at ReplaceAfter
	for _, id := range others {
		if _, isKnown := r.groups.lastSeenAt[id]; !isKnown || isConnected(id) {
			r.groups.lastSeenAt[id] = now
		}
		silence = min(silence, time.Duration(now-r.groups.lastSeenAt[id])*n.Tick)
	}
	switch {
	case len(others) == 0:
		return ""
	case slices.ContainsFunc(others, isConnected):
		return fmt.Sprintf("member %d is also running with another data directory: two machines use the same ID", n.Member)
	case !addressConfirmed:
		return fmt.Sprintf("the cluster has a different address for member %d: either the member has moved, or this node belongs to another "+
			"cluster", n.Member)
	case len(predecessors(report.Membership, n.ID())) == 0:
		return ""
	case n.ReplaceAfter < 0:
		return needsOperator
	case silence < n.ReplaceAfter:
		return fmt.Sprintf("waiting until the member's previous replica has been unreachable for %v", n.ReplaceAfter)
	}
	return ""
}

// isReplaced reports whether another replica has taken this one's place in every group, as far as this node knows.
//
// All groups share the log. If this replica was replaced in only some groups, it keeps its log and its ID, and asks those groups
// to add it again. That is safe because the log is intact: Raft sees a removed member that returns.
//
// A group in state memberAbsent does not count as replaced. Its nodes may reject this node, so the quorum check could never finish.
func (r *Rejoin) isReplaced() bool {
	if len(r.groups.replaced) == 0 {
		return false
	}
	n, isOut := r.node, map[uint64]bool{}
	n.Process.Each(func(g *drive.Group) {
		if !g.Started.Load() {
			return
		}
		applied := g.Applier.Membership()
		if p := n.progressIn(g.ID); p != nil && p.version >= applied.Version {
			isOut[g.ID] = p.state == joining
		} else {
			isOut[g.ID] = stateIn(applied.ConfState, n.ID()) == joining
		}
	})
	// The map also covers evicted shards. It is only a hint, but the quorum check verifies every shard that still has data here.
	for _, id := range shard.Groups(n.Shards.Count) {
		s, _ := n.ShardMap().Shard(id)
		isOut[id] = !s.Lists(n.ID())
	}
	log := n.WAL() // includes groups that the application has not started yet
	return !slices.ContainsFunc(log.Groups(), func(id uint64) bool { return !isOut[id] && log.Group(id).LastIndex() > 0 })
}

// RejoinError describes what a rejoining replica is waiting for in a group. It returns nil if the replica is not rejoining,
// or if that is not known yet.
func (n *Node) RejoinError(g *drive.Group) error {
	if g.Startup.IsRecoveringState() {
		return nil
	}
	members, p := g.Applier.Membership().ConfState, n.progressIn(g.ID)
	if !replicaid.JoinedAfterBootstrap(n.ID()) || g.Removal.NodeRemoved() || n.IsShard(g.ID) {
		return nil
	}
	// The rejoin is complete only after the joint configuration: until then the predecessor counts as an unreachable voter.
	isOther := func(id uint64) bool { return id != n.ID() && replicaid.Same(id, n.ID()) }
	otherVotes := slices.ContainsFunc(members.GetVoters(), isOther) || slices.ContainsFunc(members.GetVotersOutgoing(), isOther)
	isListed := drive.IsMember(members, n.ID())
	waits := "looking for the leader"
	switch {
	case isListed && !otherVotes:
		return nil
	case !isListed && n.Join && !n.hasPredecessor.Load():
		return nil // an operator is adding it
	case !isListed && p != nil && p.state == memberAbsent:
		return nil
	case p != nil && p.waitReason != "":
		waits = p.waitReason
	case p != nil || g.Leader.Load() != 0:
		waits = catchingUp
	}
	return fmt.Errorf("%w: group %d: %s", drive.ErrRejoining, g.ID, waits)
}

// explainRejoin implements drive.Node.ExplainRejoin.
func (n *Node) explainRejoin(g *drive.Group) error {
	err, p := n.RejoinError(g), n.progressIn(g.ID)
	switch {
	case err == nil:
		return nil
	case p != nil && p.addressConfirmed:
		// The node belongs to this cluster, but cannot serve yet. ErrRefused makes the server proxy its clients to another member.
		return alsoError{err, drive.ErrRefused}
	}
	return alsoError{err, drive.ErrNotAdded}
}

// alsoError is an error that errors.Is also matches with class.
type alsoError struct {
	error
	class error
}

func (e alsoError) Unwrap() []error { return []error{e.error, e.class} }
