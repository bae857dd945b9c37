package drive

import (
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// A replica takes the place of its member's other replicas by asking each group's leader for ordinary membership changes. So Raft's
// safety does not depend on this file, and the leader makes no change without a quorum before and after it (replica/poll.go).
//
// The state in a group follows from its membership alone. After a crash, this replica or the next one continues from there.

// groupState is how far this replica is in one group.
type groupState int

const (
	// unlisted: the group has no replica of this member. Only an operator can add one.
	unlisted groupState = iota
	// joining: the group has only other replicas of this member. This one asks to become a learner.
	joining
	// learning: this replica is a learner, and another one has the member's vote. Once it has caught up, it asks for a joint change
	// that gives it the vote and removes the others.
	learning
	// promoting: the group is in a joint configuration.
	promoting
	// joined: this replica has the member's role. It asks to remove any other replica.
	joined
)

func stateIn(c *pb.ConfState, self uint64) groupState {
	others := OtherReplicas(c, self)
	votes := func(id uint64) bool { return slices.Contains(c.GetVoters(), id) }
	switch {
	case !IsMember(c, self) && len(others) == 0:
		return unlisted
	case !IsMember(c, self):
		return joining
	case len(c.GetVotersOutgoing()) > 0:
		return promoting
	case !votes(self) && slices.ContainsFunc(others, votes):
		return learning
	}
	return joined
}

// OtherReplicas returns the replicas of the same member that a configuration has besides self.
func OtherReplicas(c *pb.ConfState, self uint64) []uint64 {
	return slices.DeleteFunc(AllIDs(c), func(id uint64) bool { return id == self || !replicaid.Same(id, self) })
}

// groupProgress is the result of the last report of a group's leader.
type groupProgress struct {
	state   groupState
	version uint64 // version is that of the reported membership
	// waits says what the replica waits for. It is empty if there is no predecessor to replace.
	waits string
	// isExpected says that the cluster looks for the member at this node's address.
	isExpected bool
}

// groupRejoins is the part of Rejoin that concerns single groups.
type groupRejoins struct {
	isAsking map[uint64]bool // by group: a request is pending
	// replaced has the groups in which another replica has taken the place of this one.
	replaced map[uint64]bool
	// heardAt has, for each other replica, when a leader was last connected to it or when it was first reported.
	heardAt map[uint64]int64
	// isAdmitted says that some group has this replica.
	isAdmitted bool
}

func newGroupRejoins() groupRejoins {
	return groupRejoins{isAsking: map[uint64]bool{}, replaced: map[uint64]bool{}, heardAt: map[uint64]int64{}}
}

// appliedVersion returns the version of a group's membership on this node.
func (n *Node) appliedVersion(group uint64) (version uint64) {
	n.Process.Each(func(g *Group) {
		if g.ID == group {
			version = g.Applier.Membership().Version
		}
	})
	return version
}

// unlistedRounds is the number of ticks between two requests to a group that does not have this member.
const unlistedRounds = 10

// inspectGroups asks for a report on each group in which this replica may have something to do.
func (r *Rejoin) inspectGroups() {
	n := r.node
	peers := slices.Sorted(slices.Values(n.Network.Peers()))
	r.groups.isAdmitted = false
	n.Process.Each(func(g *Group) {
		if !g.Started.Load() || g.Failure() != nil {
			return
		}
		if !g.NodeRemoved() && IsMember(g.Applier.Membership().State, n.ID()) {
			r.groups.isAdmitted = true
		}
		progress, leader := g.progress.Load(), g.Leader.Load()
		switch {
		case !r.needsReport(g):
			g.progress.Store(nil)
			delete(r.groups.replaced, g.ID)
		case r.groups.isAsking[g.ID]:
		case progress != nil && progress.state == unlisted && r.round%unlistedRounds != 0:
		case leader != 0 && !g.NodeRemoved():
			r.askGroup(g, RejoinRequest{Kind: InspectLeader, Peer: leader})
		case len(peers) > 0: // a leader sends nothing to a replica that is no member
			r.askGroup(g, RejoinRequest{Kind: Inspect, Peer: peers[n.Process.Random()%uint64(len(peers))]})
		}
	})
}

func (r *Rejoin) needsReport(g *Group) bool {
	self, members := r.node.ID(), g.Applier.Membership().State
	switch {
	case len(r.misdials) > 0 && (g.Leader.Load() == 0 || g.NodeRemoved()):
		return true // this replica may have been replaced
	case g.NodeRemoved():
		return false
	case IsMember(members, self):
		return len(OtherReplicas(members, self)) > 0
	}
	return replicaid.IsRandom(self)
}

func (r *Rejoin) askGroup(g *Group, request RejoinRequest) {
	request.Group, request.group = g.ID, g
	r.groups.isAsking[g.ID] = true
	r.request(request)
}

func (r *Rejoin) handleGroupResponse(response *RejoinResponse) {
	g, report := response.group, &response.Report
	delete(r.groups.isAsking, g.ID)
	if response.Err != nil {
		g.Log.Debug("rejoin attempt failed", "error", response.Err)
		return
	}
	if response.Kind == ChangeMembers {
		return
	}
	if len(predecessors(report.Membership, r.node.ID())) > 0 {
		r.node.hasPredecessor.Store(true)
	}
	switch {
	case response.Kind == Inspect && report.Leader != 0:
		r.askGroup(g, RejoinRequest{Kind: InspectLeader, Peer: report.Leader})
	case response.Kind == InspectLeader && report.Leads:
		r.stepGroup(g, response.Peer, report)
	}
}

// predecessors returns the other replicas of self's member that may have a log. An operator who adds a node before it runs adds its
// member number as a learner, which is only a placeholder.
func predecessors(d *apply.Membership, self uint64) []uint64 {
	return slices.DeleteFunc(OtherReplicas(d.State, self), func(id uint64) bool {
		m, _ := d.Member(id)
		return !replicaid.IsRandom(id) && m.Incarnation == 0 && slices.Contains(d.State.GetLearners(), id)
	})
}

const (
	catchingUp    = "catching up"
	needsOperator = `replace_after is "never", so it waits for an operator`
)

// stepGroup takes the report of a group's leader, and asks it for the next change if there is one.
func (r *Rejoin) stepGroup(g *Group, leader uint64, report *GroupReport) {
	n, self, d := r.node, r.node.ID(), report.Membership
	applied := g.Applier.Membership()
	p := groupProgress{state: stateIn(d.State, self), version: d.Version}
	isListed := p.state > joining
	if !isListed && IsMember(applied.State, self) && d.Version <= applied.Version {
		return // the leader is deposed
	}
	isDialled := r.isDialledFor(d)
	p.isExpected = isListed || isDialled || r.groups.isAdmitted
	obstacle := r.obstacle(report, p.isExpected)
	hasPredecessor := len(predecessors(d, self)) > 0
	isAddedByOperator := obstacle == needsOperator && isListed && !report.CaughtUp
	switch {
	case !hasPredecessor:
	case obstacle == "" || isAddedByOperator:
		p.waits = catchingUp
	default:
		p.waits = obstacle
	}
	before := g.progress.Swap(&p)
	if p.waits != "" && (before == nil || before.waits != p.waits) {
		g.Log.Info("new disk", "state", p.waits)
	}

	wasListed := !replicaid.IsRandom(self) || g.NodeRemoved() || IsMember(applied.State, self)
	delete(r.groups.replaced, g.ID)
	if p.state == joining && hasPredecessor && wasListed && isDialled {
		r.groups.replaced[g.ID] = true
	}
	if obstacle != "" || r.isReplaced() {
		return
	}
	if request := n.nextChange(p.state, report); len(request.Changes) > 0 {
		request.Kind, request.Peer, request.Version = ChangeMembers, leader, d.Version
		r.askGroup(g, request)
	}
}

// nextChange returns the Changes and Members of the next step in a group.
func (n *Node) nextChange(state groupState, report *GroupReport) (request RejoinRequest) {
	self, d := n.ID(), report.Membership
	remove := OtherReplicas(d.State, self)
	switch {
	case len(d.State.GetVotersOutgoing()) > 0 || state == unlisted:
		return RejoinRequest{}
	case state == joining:
		m, _ := d.Member(remove[0]) // for its addresses
		m.ID, m.Incarnation = self, n.Identity().Incarnation
		request.Members = []apply.Member{m}
		request.Changes = append(request.Changes, single(pb.ConfChangeAddLearnerNode, self))
		// A voter stays until this replica can vote. Otherwise the group would be one voter short.
		remove = slices.DeleteFunc(remove, func(id uint64) bool { return slices.Contains(d.State.GetVoters(), id) })
	case state == learning && !report.CaughtUp:
		return RejoinRequest{}
	case state == learning:
		request.Changes = append(request.Changes, single(pb.ConfChangeAddNode, self))
	}
	for _, id := range remove {
		request.Changes = append(request.Changes, single(pb.ConfChangeRemoveNode, id))
	}
	return request
}

func single(kind pb.ConfChangeType, id uint64) *pb.ConfChangeSingle {
	return &pb.ConfChangeSingle{Type: &kind, NodeId: &id}
}

// isDialledFor reports whether a member in d dials this address for another replica in d.
func (r *Rejoin) isDialledFor(d *apply.Membership) bool {
	for dial := range r.misdials {
		peer, _ := d.Member(dial.peer)
		isMember := IsMember(d.State, dial.peer) && (peer.Incarnation == 0 || peer.Incarnation == dial.incarnation)
		if isMember && IsMember(d.State, dial.target) {
			return true
		}
	}
	return false
}

// obstacle says why the other replicas keep their place for now, or "".
func (r *Rejoin) obstacle(report *GroupReport, isExpected bool) string {
	n, now := r.node, r.node.Peers.Ticks()
	others := OtherReplicas(report.Membership.State, n.ID())
	isConnected := func(id uint64) bool { return slices.Contains(report.Connected, id) }
	silence := n.ReplaceAfter
	for _, id := range others {
		if _, isKnown := r.groups.heardAt[id]; !isKnown || isConnected(id) {
			r.groups.heardAt[id] = now
		}
		silence = min(silence, time.Duration(now-r.groups.heardAt[id])*n.Tick)
	}
	switch {
	case len(others) == 0:
		return ""
	case slices.ContainsFunc(others, isConnected):
		return fmt.Sprintf("member %d also runs with another data directory: two machines have one id", n.Member)
	case !isExpected:
		return fmt.Sprintf("the cluster does not look for member %d at this address: it has moved, or this node is of another "+
			"cluster", n.Member)
	case len(predecessors(report.Membership, n.ID())) == 0:
		return ""
	case n.ReplaceAfter < 0:
		return needsOperator
	case silence < n.ReplaceAfter:
		return fmt.Sprintf("it is admitted when the member's former disk has been absent for %v", n.ReplaceAfter)
	}
	return ""
}

// isReplaced reports whether another replica has taken this one's place in every group, as far as this node knows.
//
// All groups share the log. So a replica that any group still lists keeps its log and its ID, and rejoins the other groups. That is
// safe because the log is intact: Raft sees a removed member that is added again. A replica also keeps its log if some group has removed
// its member: the nodes of that group may refuse it, and would never confirm that they can spare the log.
func (r *Rejoin) isReplaced() bool {
	if len(r.groups.replaced) == 0 {
		return false
	}
	n, isOut := r.node, map[uint64]bool{}
	n.Process.Each(func(g *Group) {
		if !g.Started.Load() {
			return
		}
		applied := g.Applier.Membership()
		if p := g.progress.Load(); p != nil && p.version >= applied.Version {
			isOut[g.ID] = p.state == joining
		} else {
			isOut[g.ID] = stateIn(applied.State, n.ID()) == joining
		}
	})
	log := n.Wal() // it also has the groups that the program has not started yet
	return !slices.ContainsFunc(log.Groups(), func(id uint64) bool { return !isOut[id] && log.Group(id).LastIndex() > 0 })
}

// RejoinError says what a new replica waits for before it has the role of its predecessor in the group. It returns nil for any other.
func (g *Group) RejoinError() error {
	n, members, p := g.Node, g.Applier.Membership().State, g.progress.Load()
	if !replicaid.IsRandom(n.ID()) || g.NodeRemoved() {
		return nil
	}
	// Until the joint configuration is left, the group needs a quorum that counts the predecessor, and cannot lose another voter.
	isOther := func(id uint64) bool { return id != n.ID() && replicaid.Same(id, n.ID()) }
	otherVotes := slices.ContainsFunc(members.GetVoters(), isOther) || slices.ContainsFunc(members.GetVotersOutgoing(), isOther)
	isListed := IsMember(members, n.ID())
	waits := "looking for the leader"
	switch {
	case isListed && !otherVotes:
		return nil
	case !isListed && n.Join && !n.hasPredecessor.Load():
		return nil // an operator is adding it
	case !isListed && p != nil && p.state == unlisted:
		return nil
	case p != nil && p.waits != "":
		waits = p.waits
	case p != nil || g.Leader.Load() != 0:
		waits = catchingUp
	}
	return fmt.Errorf("%w: group %d: %s", ErrNewDisk, g.ID, waits)
}

// notAdded says why a node rejects calls while it is not in the group yet.
func (g *Group) notAdded() error {
	err, p := g.RejoinError(), g.progress.Load()
	switch {
	case err == nil:
		return fmt.Errorf("%w: group %d does not have node %d yet", ErrNotAdded, g.ID, g.Node.Member)
	case p != nil && p.isExpected:
		return alsoError{err, ErrRefused}
	}
	return alsoError{err, ErrNotAdded}
}

// alsoError is an error that is of a second class too.
type alsoError struct {
	error
	class error
}

func (e alsoError) Unwrap() []error { return []error{e.error, e.class} }
