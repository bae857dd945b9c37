package drive

import (
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/quorum"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// ConfCall is a change of the raft configuration that was asked for on this node, with a caller that waits for it.
type ConfCall interface {
	replica.ConfProposal
	// End is called once. err is nil and isUnknown false if the change is applied here. isUnknown says that the change may
	// still be committed.
	End(err error, isUnknown bool)
}

// Removal is a peer's evidence that this node was removed from a group.
type Removal struct {
	How     string // for people
	Told    bool   // a member has reported a membership without this node
	Version uint64 // of that membership
	By      uint64 // the peer whose rejection is the only evidence; 0 = there is better evidence
}

// AllIDs returns the ids of a configuration, sorted and without duplicates.
func AllIDs(state *pb.ConfState) []uint64 {
	list := slices.Concat(state.GetVoters(), state.GetLearners(), state.GetVotersOutgoing(), state.GetLearnersNext())
	slices.Sort(list)
	return slices.Compact(list)
}

// IsMember reports whether a configuration has an id, in any role.
func IsMember(state *pb.ConfState, id uint64) bool {
	return slices.Contains(state.GetVoters(), id) || slices.Contains(state.GetLearners(), id) ||
		slices.Contains(state.GetVotersOutgoing(), id) || slices.Contains(state.GetLearnersNext(), id)
}

// IsJoint reports whether a membership is a joint configuration.
func IsJoint(d *apply.Membership) bool { return len(d.ConfState.GetVotersOutgoing()) > 0 }

// OtherVoters returns the incoming and outgoing voters of a configuration, without the replicas of self's member.
func OtherVoters(c *pb.ConfState, self uint64) []uint64 {
	list := slices.Concat(c.GetVoters(), c.GetVotersOutgoing())
	slices.Sort(list)
	return slices.DeleteFunc(slices.Compact(list), func(id uint64) bool { return replicaid.Same(id, self) })
}

// ReplicasOf returns the replicas of a member, voters first. In a joint configuration it may list a replica twice.
func ReplicasOf(c *pb.ConfState, member uint64) []uint64 {
	all := slices.Concat(c.GetVoters(), c.GetVotersOutgoing(), c.GetLearners())
	return slices.DeleteFunc(all, func(id uint64) bool { return !replicaid.Same(id, member) })
}

// OtherReplicas returns the IDs in c that belong to the same member as self, excluding self.
func OtherReplicas(c *pb.ConfState, self uint64) []uint64 {
	return slices.DeleteFunc(AllIDs(c), func(id uint64) bool { return id == self || !replicaid.Same(id, self) })
}

// ReplicaOf returns the replica that represents a member, or the member ID if the configuration has none.
func ReplicaOf(c *pb.ConfState, member uint64) uint64 {
	return append(ReplicasOf(c, member), member)[0]
}

// Leaving returns the outgoing voters that are not also incoming voters.
func Leaving(c *pb.ConfState) []uint64 {
	return slices.DeleteFunc(slices.Clone(c.GetVotersOutgoing()), func(id uint64) bool { return slices.Contains(c.GetVoters(), id) })
}

// FormatMembership formats the member IDs of a membership for events and error messages.
func FormatMembership(version uint64, voters, learners, leaving []uint64) string {
	list := func(role string, replicas []uint64) (text string) {
		if len(replicas) > 0 {
			text = ", " + role
		}
		for _, id := range slices.Sorted(slices.Values(replicaid.Members(replicas))) {
			text += fmt.Sprintf(" %d", id)
		}
		return text
	}
	return fmt.Sprintf("version %d", version) + list("voters", voters) + list("learners", learners) + list("leaving", leaving)
}

// DescribeMembership is FormatMembership for an applied membership.
func DescribeMembership(d *apply.Membership) string {
	return FormatMembership(d.Version, d.ConfState.GetVoters(), d.ConfState.GetLearners(), Leaving(d.ConfState))
}

// IsQuorum reports whether the voters for which has is true are a quorum. A joint configuration needs both
// majorities.
func IsQuorum(c *pb.ConfState, has func(id uint64) bool) bool {
	voters, yes := quorum.JointConfig{{}, {}}, make(map[uint64]bool)
	for half, ids := range [][]uint64{c.GetVoters(), c.GetVotersOutgoing()} {
		for _, id := range ids {
			voters[half][id], yes[id] = struct{}{}, has(id)
		}
	}
	return len(c.GetVoters()) > 0 && voters.VoteResult(yes) == quorum.VoteWon
}

// publishMembers publishes the core's configuration to the other stages. It must run before the messages of the same
// Ready are sent: a peer that repairs its log must not be told an outdated configuration.
func (d *Driver) publishMembers(core *replica.Replica) {
	settled := core.MembersSettled()
	if !settled {
		d.confIsLatest.Store(false)
	}
	if conf := core.Members(); conf != d.conf.Load() {
		d.conf.Store(conf)
	}
	if settled && !d.confIsLatest.Load() {
		d.confIsLatest.Store(true)
	}
}

// failChanges fails the configuration changes that the core has aborted.
func (d *Driver) failChanges(ends []replica.ChangeResult) {
	for _, e := range ends {
		err := e.Err
		if err == nil {
			err = d.StopError()
		}
		e.Change.(ConfCall).End(err, e.Unknown)
	}
}

// completeChanges reports success for this node's changes up to index, and returns the later ones. The changes up to index
// are applied, or are part of a restored snapshot.
func completeChanges(members []replica.Membership, index uint64) []replica.Membership {
	for len(members) > 0 && members[0].Index <= index {
		if c := members[0].Change; c != nil {
			c.(ConfCall).End(nil, false)
		}
		members = members[1:]
	}
	return members
}

// updateEquivalentVersion updates EquivalentVersion for the new membership d, and reports whether only incarnations have
// changed. It must run before d is published. Otherwise a reader could see d with the old value, and accept a version with
// different members.
func (a *Applier) updateEquivalentVersion(before, d *apply.Membership) (same bool) {
	same = a.group.Started.Load() && sameMembers(before, d)
	if !same {
		a.equivalentVersion.Store(d.Version)
	}
	return same
}

// EquivalentVersion returns the oldest version that differs from the present membership only in incarnations. A change that was
// decided on any version from there on is no conflict.
func (a *Applier) EquivalentVersion() uint64 { return a.equivalentVersion.Load() }

// sameMembers reports whether two memberships differ in incarnations at most.
func sameMembers(a, b *apply.Membership) bool {
	if !proto.Equal(a.ConfState, b.ConfState) {
		return false
	}
	for _, id := range AllIDs(a.ConfState) {
		x, _ := a.Member(id)
		y, _ := b.Member(id)
		// The entry that registers an incarnation also tells clients where the member is, if no other has.
		registered := x.Incarnation == 0 && y.Incarnation != 0
		differ := func(a, b string) bool { return a != b && !(registered && a == "") }
		if x.Address != y.Address || differ(x.Client, y.Client) || differ(x.Admin, y.Admin) {
			return false
		}
	}
	return true
}

// observeMembership records this node's role in a new membership, and notifies the Observer.
func (a *Applier) observeMembership(d *apply.Membership, same bool) {
	g, self := a.group, a.group.Node.ID()
	isMember := IsMember(d.ConfState, self)
	toCome := replicaid.JoinedAfterBootstrap(self) && !slices.Contains(d.Removed, self) // this replica has yet to be added
	g.Removal.isApplied.Store(len(d.ConfState.GetVoters()) > 0 && !isMember && !toCome)
	a.learner.Store(slices.Contains(d.ConfState.GetLearners(), g.Node.ID()))
	g.Observer.OnMembershipChange(d, same)
	if isMember {
		g.Removal.clearEvidence()
	}
}

// IsOnlyVoter reports whether this node is the only voter, so that no other node can be elected without it.
func (g *Group) IsOnlyVoter() bool {
	return g.MembersSettled() && len(OtherVoters(g.conf.Load(), g.Node.ID())) == 0
}

// Learner reports whether this node is a learner in the membership that is applied here.
func (a *Applier) Learner() bool { return a.learner.Load() }

// RemovalTracker records whether this node was removed from a group. Any goroutine may use it.
//
// A node learns of its removal in two ways, in either order: it applies the entry (isApplied), or a peer
// tells it (evidence). With either, NodeRemoved is true. With only the first, IsUnconfirmed is true as well.
//
// Invariant: a new leader, or a newly applied membership that includes this node, clears the evidence.
type RemovalTracker struct {
	group *Group
	// isApplied is set if the applied membership no longer includes this node. Only the apply stage writes it.
	isApplied atomic.Bool
	// evidence is a peer's report that this node was removed from the group, or nil.
	evidence atomic.Pointer[Removal]
	// reported is the newest membership from a peer that reported this node's removal.
	reported atomic.Pointer[apply.Membership]
	// leaderlessRounds counts the consecutive calls of PeersToQuery that found no leader. Only one goroutine makes them.
	leaderlessRounds int
}

// IsUnconfirmed reports whether this node has applied its removal, and no remaining member has confirmed that it
// has applied it too. A leader announces a commit before the commit index is durable in its own log. Until a remaining
// member has it on disk, the group may need this node's vote once more, so the node must not be switched off.
func (t *RemovalTracker) IsUnconfirmed() bool {
	return t.isApplied.Load() && t.evidence.Load() == nil
}

// NodeRemoved reports whether this node considers itself removed from the group. It then accepts no commands or reads,
// and does not stand for election unless isOnlySuspected is true.
func (t *RemovalTracker) NodeRemoved() bool { return t.evidence.Load() != nil || t.isApplied.Load() }

// isOnlySuspected reports whether a peer's rejection is the only sign that this node was removed. The node still stands for election:
// the peer may have rejected it only because it has not started this group yet, and the other voters may need this node's vote or
// log. If the node really was removed, it gets no votes.
func (t *RemovalTracker) isOnlySuspected() bool {
	removal := t.evidence.Load()
	return removal != nil && removal.By != 0 && !t.isApplied.Load()
}

// Evidence returns a peer's evidence that this node was removed, or nil.
func (t *RemovalTracker) Evidence() *Removal { return t.evidence.Load() }

func (t *RemovalTracker) clearEvidence() { t.evidence.Store(nil) }

// ReportedMembership returns the newest membership from a peer that reported this node's removal, or nil.
func (t *RemovalTracker) ReportedMembership() *apply.Membership { return t.reported.Load() }

// Learn records a peer's evidence that this node was removed.
func (t *RemovalTracker) Learn(removal Removal) {
	if before := t.evidence.Load(); before != nil && before.Told && !removal.Told {
		return // the stored evidence is better
	}
	before := t.evidence.Swap(&removal)
	if t.outdated(&removal) {
		t.evidence.CompareAndSwap(&removal, nil)
		return
	}
	if before == nil && !t.group.Node.IsShard(t.group.ID) { // shards move routinely
		t.group.Logger.Warn("this node was removed from the group; keep it running while a removal is in progress or another "+
			"group may need it, and see connect status", "how", removal.How)
	}
}

// outdated reports whether this node has heard of a leader, or was added again, since the caller judged the evidence.
// Either event clears the stored Removal, but may have come before it was stored. If the Removal then stayed, a leader
// would keep leading and reject all commands.
func (t *RemovalTracker) outdated(removal *Removal) bool {
	if !removal.Told {
		return t.group.Leader.Load() != 0 && !t.isApplied.Load()
	}
	d := t.group.Applier.Membership()
	return d.Version > removal.Version && IsMember(d.ConfState, t.group.Node.ID())
}

// HandleMembershipReport records this node's removal if the membership that a peer has reported proves it.
func (t *RemovalTracker) HandleMembershipReport(from uint64, d *apply.Membership) {
	if !t.provesRemoval(from, d.Version, IsMember(d.ConfState, t.group.Node.ID())) {
		return
	}
	t.group.Logger.Info("peer reports that this node is not a member", "from", from)
	reason := fmt.Sprintf("node %d is no longer a member: %s", t.group.Node.Member, DescribeMembership(d))
	if len(ReplicasOf(d.ConfState, t.group.Node.Member)) > 0 {
		reason = fmt.Sprintf("the group has replaced this disk of node %d with another one", t.group.Node.Member)
	}
	if before := t.ReportedMembership(); before != nil && before.Version > d.Version {
		d = before // this peer lags
	}
	t.reported.Store(d)
	t.Learn(Removal{How: reason, Told: true, Version: d.Version})
}

// provesRemoval takes a membership that a peer has reported: its version, and whether it has this node. It reports
// whether that proves this node's removal. A peer reports only what is committed, so a newer version without this node
// does. So does the same version from a remaining member, if this node has applied its removal and waits for
// confirmation. If the membership has this node, a rejection by the same peer is withdrawn.
func (t *RemovalTracker) provesRemoval(from, version uint64, has bool) bool {
	d := t.group.Applier.Membership()
	if has {
		if removal := t.evidence.Load(); removal != nil && removal.By == from && t.evidence.CompareAndSwap(removal, nil) {
			t.group.Logger.Info("peer confirmed that this node is still a member", "from", from)
		}
		return false
	}
	missed := version > d.Version && IsMember(d.ConfState, t.group.Node.ID())
	confirmed := version >= d.Version && IsMember(d.ConfState, from) && t.IsUnconfirmed()
	return missed || confirmed
}

// HandleRejection takes the rejection of a peer that says that this node was removed. The peer may lag, so a group with a
// leader ignores it; if the group loses its leader, the next attempt to connect brings the rejection again. A group that
// is new here, or that asks its peers because its log is corrupt, believes it, because all peers may reject it. A group
// that is only loading its state waits to hear from a leader.
//
// The rejection only means that this node is in none of the groups that the peer has started, and the peer may not have
// started this group yet. So the only voter, without which no member can be removed, ignores it. Any other node keeps
// asking the members (PeersToQuery): the peer may accept connections again, and other members may never have rejected
// them.
func (t *RemovalTracker) HandleRejection(peer uint64, text string) {
	g := t.group
	isNew := g.NeedsVoterConfirmation.Load()
	isRecovering := !g.Started.Load() && g.DeferredStart.Load() != nil
	alone := g.Leader.Load() == 0 || t.IsUnconfirmed()
	members := g.Applier.Membership().ConfState
	isPlausible := g.Started.Load() && alone && IsMember(members, peer) && len(OtherVoters(members, g.Node.ID())) > 0
	if isNew || isRecovering || isPlausible {
		t.Learn(Removal{How: text, By: peer})
	}
}

// leaderlessRoundsMax is how many half election timeouts a group goes without a leader before it asks whether this node was
// removed.
const leaderlessRoundsMax = 4

// PeersToQuery is called every half election timeout. It returns the other members when it is time to ask one of them
// whether this node was removed. A node can miss the entry that removes it, because the leader stops replicating to it.
// If mayAsk is false the group stays due for the next call.
func (t *RemovalTracker) PeersToQuery(mayAsk bool) (others []uint64) {
	removal := t.evidence.Load()
	hasLeader := t.group.Leader.Load() != 0 && !t.IsUnconfirmed()
	isConfirmed := removal != nil && removal.By == 0
	if hasLeader || isConfirmed || !t.group.Started.Load() {
		t.leaderlessRounds = 0
		return nil
	}
	if t.leaderlessRounds++; t.leaderlessRounds < leaderlessRoundsMax || !mayAsk {
		return nil
	}
	t.leaderlessRounds = 0
	return slices.DeleteFunc(AllIDs(t.group.Applier.Membership().ConfState), func(id uint64) bool { return id == t.group.Node.ID() })
}

// Conflict records that this node has met another cluster with the same name.
type Conflict struct {
	Reason string // why the node rejects its own clients, or "" if it does not
}

// SetConflict sets the conflict that ParticipationError reports. c is nil if there is none.
func (n *Node) SetConflict(c *Conflict) { n.conflict.Store(c) }

// notAdded returns the error for calls to a group that does not list this replica yet.
func (n *Node) notAdded(g *Group) error {
	if n.ExplainRejoin != nil {
		if err := n.ExplainRejoin(g); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: group %d does not have node %d yet", ErrNotAdded, g.ID, n.Member)
}

// ParticipationError returns why this node cannot take part in the group, apart from elections: it was removed, is rejected, was
// never added, or is in another cluster than its options describe. It returns nil if none of these is known.
func (g *Group) ParticipationError() error {
	n, conflict := g.Node, g.Node.conflict.Load()
	if err := g.membershipError(); err != nil || n.Retirement() != nil {
		return err
	}
	if conflict != nil && conflict.Reason != "" {
		return fmt.Errorf("%w: %s", ErrRefused, conflict.Reason)
	}
	if !n.HasUUID() && (n.Join || conflict != nil) {
		return g.Node.notAdded(g)
	}
	return nil
}

// membershipError is the part of ParticipationError that also applies to forwarded calls. It ignores errors in this node's
// configuration.
func (g *Group) membershipError() error {
	if g.IsDispatcher() {
		return g.dispatcher.membershipError()
	}
	if g.Node.Retirement() != nil {
		return nil // what peers say of this replica does not apply to the next one
	}
	self := g.Node.ID()
	if removal := g.Removal.Evidence(); removal != nil {
		return fmt.Errorf("%w: group %d: %s", ErrRemoved, g.ID, removal.How)
	}
	if g.Removal.IsUnconfirmed() {
		return fmt.Errorf("%w: group %d has removed node %d, and no remaining member has confirmed it yet: "+
			"keep this node running", ErrNoLeader, g.ID, replicaid.Member(self))
	}
	if g.Leader.Load() != 0 {
		return nil
	}
	if why := g.Node.Process.Rejection(); why != "" {
		return fmt.Errorf("%w: %s", ErrRefused, why)
	}
	if g.Started.Load() && !g.Startup.IsRecoveringState() && !IsMember(g.Applier.Membership().ConfState, self) {
		return g.Node.notAdded(g)
	}
	return nil
}

// markCaughtUp records that the probe read was served.
func (a *Applier) markCaughtUp() {
	if !a.group.CaughtUp.Swap(true) {
		a.group.Logger.Info("caught up", "applied", a.Applied())
		a.group.Observer.OnCaughtUp()
	}
}
