package drive

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/quorum"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/raft/replica"
)

// ConfCall is a change of the membership that was asked for on this node.
type ConfCall interface {
	replica.ConfProposal
	// End is called once: with nil when the change is applied here; with isUnknown when it may happen all the same.
	End(err error, isUnknown bool)
}

// Removal is how a node knows that it is no member any more.
type Removal struct {
	How     string
	Told    bool   // a member has told who the members are now
	Version uint64 // of these members
	By      uint64 // the peer whose refusal is the only sign of the removal; 0 = there is a better one
}

// AllIDs returns every id of a configuration once, in order.
func AllIDs(state *pb.ConfState) []uint64 {
	list := slices.Concat(state.GetVoters(), state.GetLearners(), state.GetVotersOutgoing(), state.GetLearnersNext())
	slices.Sort(list)
	return slices.Compact(list)
}

// IsMember reports whether a configuration has an id in any of its parts.
func IsMember(state *pb.ConfState, id uint64) bool {
	return slices.Contains(state.GetVoters(), id) || slices.Contains(state.GetLearners(), id) ||
		slices.Contains(state.GetVotersOutgoing(), id) || slices.Contains(state.GetLearnersNext(), id)
}

// OtherVoters returns the voters of both halves of a configuration but for the lives of self's member.
func OtherVoters(c *pb.ConfState, self uint64) []uint64 {
	list := slices.Concat(c.GetVoters(), c.GetVotersOutgoing())
	slices.Sort(list)
	return slices.DeleteFunc(slices.Compact(list), func(id uint64) bool { return lifeid.Same(id, self) })
}

// IsMajority reports whether the voters that has says yes to are a majority in both halves of a configuration.
func IsMajority(c *pb.ConfState, has func(id uint64) bool) bool {
	voters, yes := quorum.JointConfig{{}, {}}, make(map[uint64]bool)
	for half, ids := range [][]uint64{c.GetVoters(), c.GetVotersOutgoing()} {
		for _, id := range ids {
			voters[half][id], yes[id] = struct{}{}, has(id)
		}
	}
	return len(c.GetVoters()) > 0 && voters.VoteResult(yes) == quorum.VoteWon
}

// publishMembers shows what the core knows of the members. It comes before any peer can hear of the same Ready: a peer that
// repairs its log must not be told of a configuration that is over.
func (d *Driver) publishMembers(core *replica.Replica) {
	settled := core.MembersSettled()
	if !settled {
		d.settled.Store(false)
	}
	if conf := core.Members(); conf != d.conf.Load() {
		d.conf.Store(conf)
	}
	if settled && !d.settled.Load() {
		d.settled.Store(true)
	}
}

// endChanges ends changes of the configuration that are not applied here.
func (g *Group) endChanges(ends []replica.ChangeEnd) {
	for _, e := range ends {
		err := e.Err
		if err == nil {
			err = g.StopError()
		}
		e.Change.(ConfCall).End(err, e.Unknown)
	}
}

// endChanges ends this node's changes of the members up to index, which are applied, or surely are in the snapshot that
// was restored, and returns the rest.
func endChanges(members []replica.Membership, index uint64) []replica.Membership {
	for len(members) > 0 && members[0].Index <= index {
		if c := members[0].Change; c != nil {
			c.(ConfCall).End(nil, false)
		}
		members = members[1:]
	}
	return members
}

// noteSince notes since when the members are those of d. It comes before d can be seen: a stage that sees it must not
// find an older version, which would pass for one that has these members.
func (a *Applier) noteSince(before, d *apply.Membership) (same bool) {
	same = a.group.Begun.Load() && sameMembers(before, d)
	if !same {
		a.since.Store(d.Version)
	}
	return same
}

// Since returns the oldest version whose members are the same as those now, but for incarnations: to have read any of
// these is to have decided on what is now.
func (a *Applier) Since() uint64 { return a.since.Load() }

// sameMembers reports whether two memberships differ in incarnations at most.
func sameMembers(a, b *apply.Membership) bool {
	if !proto.Equal(a.State, b.State) {
		return false
	}
	for _, id := range AllIDs(a.State) {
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

// follow notes what a new membership says about this node.
func (a *Applier) follow(d *apply.Membership, same bool) {
	g, self := a.group, a.group.Node.ID()
	isOne := IsMember(d.State, self)
	toCome := lifeid.IsLater(self) && !slices.Contains(d.Removed, self) // these are the members of the life before
	a.removalApplied.Store(len(d.State.GetVoters()) > 0 && !isOne && !toCome)
	a.learner.Store(slices.Contains(d.State.GetLearners(), g.Node.ID()))
	g.Shell.FollowMembers(d, same)
	if isOne {
		g.removal.Store(nil)
	}
}

// RemovalUnconfirmed reports whether this node has applied its removal and no remaining member has said that it has done the same.
// The log of a leader tells others of a commit before it is durable in its own: until a remaining member has it on the
// disk, the group may need the vote of this node once more, and it must not be switched off.
func (g *Group) RemovalUnconfirmed() bool {
	return g.Applier.removalApplied.Load() && g.removal.Load() == nil
}

// NodeRemoved reports whether this node takes itself for removed: it takes nothing, and stands for no election but for onlyRefused.
func (g *Group) NodeRemoved() bool { return g.removal.Load() != nil || g.Applier.removalApplied.Load() }

// VotesAlone reports whether this node is the only voter, which no other one can replace as the leader without it.
func (g *Group) VotesAlone() bool {
	return g.MembersSettled() && len(OtherVoters(g.conf.Load(), g.Node.ID())) == 0
}

// onlyRefused reports whether a peer's refusal is the only sign that this node was removed. The node still stands for election:
// the peer may have refused it only because it has not started this group yet, and the other voters may need this node's vote or
// log. If the node really was removed, it gets no votes.
func (g *Group) onlyRefused() bool {
	gone := g.removal.Load()
	return gone != nil && gone.By != 0 && !g.Applier.removalApplied.Load()
}

// Learner reports whether this node learns, as of what is applied here.
func (g *Group) Learner() bool { return g.Applier.learner.Load() }

// Removal returns how this node knows that it is no member any more, nil when it does not.
func (g *Group) Removal() *Removal { return g.removal.Load() }

// LearnRemoval notes that this node is no member any more, told by a node that has seen it leave.
func (g *Group) LearnRemoval(gone Removal) {
	if before := g.removal.Load(); before != nil && before.Told && !gone.Told {
		return // nothing that is not known
	}
	before := g.removal.Swap(&gone)
	if g.outdated(&gone) {
		g.removal.CompareAndSwap(&gone, nil)
		return
	}
	if before == nil {
		g.Log.Warn("this node was removed from the group, and can be stopped when the command that removed it has ended", "how", gone.How)
	}
}

// outdated reports whether this node has learned of a leader, or that it was added again, after the word was judged that it is
// no member. That stage had nothing to take back yet. Were the word to stand, a leader would go on to lead, and take no
// commands.
func (g *Group) outdated(gone *Removal) bool {
	if !gone.Told {
		return g.Leader.Load() != 0 && !g.Applier.removalApplied.Load()
	}
	d := g.Applier.Membership()
	return d.Version > gone.Version && IsMember(d.State, g.Node.ID())
}

// HearMembers takes a peer's word of what the members are. It counts when it is newer than what this node has applied,
// because the peer tells what is committed. A node that has applied its own removal takes a member's word that it has
// done so too. It reports whether this node learns from it that it was removed. A peer that has refused this node, and now
// counts it as a member, takes the refusal back.
func (g *Group) HearMembers(from, version uint64, has bool) bool {
	d := g.Applier.Membership()
	if has {
		if gone := g.removal.Load(); gone != nil && gone.By == from && g.removal.CompareAndSwap(gone, nil) {
			g.Log.Info("this node is a member all the same", "from", from)
		}
		return false
	}
	missed := version > d.Version && IsMember(d.State, g.Node.ID())
	confirmed := version >= d.Version && IsMember(d.State, from) && g.RemovalUnconfirmed()
	return missed || confirmed
}

// HearRefusal takes the word of a peer that refuses this node because it was removed. A group with a leader knows better
// than a peer that lags; without one the next attempt to connect tells the same. A group that is new here, or asks the others
// because its log is damaged, may be refused by all of them. One that only loads its state will hear from a leader.
//
// The peer only says that this node is in none of the groups that it has begun. This one may not be among them yet. So the
// only voter, without which no member can be removed, does not believe it, and any other node goes on asking the members: see
// MissesLeader. The peer may take its connections again, and another one may never have refused them.
func (g *Group) HearRefusal(peer uint64, text string) {
	if g.New.Load() && g.beginsEmpty() {
		return // it is to join
	}
	asks := g.New.Load() || !g.Begun.Load() && g.Startup.Load() != nil
	alone := g.Leader.Load() == 0 || g.RemovalUnconfirmed()
	members := g.Applier.Membership().State
	if asks || g.Begun.Load() && alone && IsMember(members, peer) && len(OtherVoters(members, g.Node.ID())) > 0 {
		g.LearnRemoval(Removal{How: text, By: peer})
	}
}

// loneRounds is for how many half election timeouts a group has no leader before it asks whether this node was removed.
const loneRounds = 4

// MissesLeader is called every half election timeout. It returns the other members when one of them is to be asked
// whether this node was removed: a node may miss the entry that removes it, because the others send it nothing any more. If
// the caller may not ask now the group stays due.
func (g *Group) MissesLeader(mayAsk bool) (others []uint64) {
	gone := g.removal.Load()
	if g.Leader.Load() != 0 && !g.RemovalUnconfirmed() || !g.Begun.Load() || gone != nil && gone.By == 0 {
		g.lone = 0
		return nil
	}
	if g.lone++; g.lone < loneRounds || !mayAsk {
		return nil
	}
	g.lone = 0
	return slices.DeleteFunc(AllIDs(g.Applier.Membership().State), func(id uint64) bool { return id == g.Node.ID() })
}

// Absence says why this node has no part in the group when that is not an election's doing: it was removed, it is
// refused, it was never added, or it is in another cluster than its options describe. nil when none of these is known.
func (g *Group) Absence() error {
	if err := g.absenceForPeers(); err != nil {
		return err
	}
	if why := g.Node.Namesake.Load(); why != nil {
		return fmt.Errorf("%w: %s", ErrRefused, *why)
	}
	return nil
}

// absenceForPeers is Absence for calls that other members forward. A mistake in this node's options does not concern those.
func (g *Group) absenceForPeers() error {
	if e := g.Node.Ending(); e != nil && e.Next != 0 {
		return nil // what the others say of this life does not count for the next
	}
	self := g.Node.ID()
	if gone := g.removal.Load(); gone != nil {
		return fmt.Errorf("%w: group %d: %s", ErrRemoved, g.ID, gone.How)
	}
	if g.RemovalUnconfirmed() {
		return fmt.Errorf("%w: group %d has removed node %d, and no remaining member has confirmed it yet: "+
			"keep this node running", ErrNoLeader, g.ID, lifeid.Member(self))
	}
	if g.Leader.Load() != 0 {
		return nil
	}
	if why, _ := g.Node.Process.Refusal(); why != "" {
		return fmt.Errorf("%w: %s", ErrRefused, why)
	}
	if g.Begun.Load() && !IsMember(g.Applier.Membership().State, self) || g.New.Load() && g.beginsEmpty() {
		return g.notAdded()
	}
	return nil
}

// catchUp notes that the node's own first read was served.
func (g *Group) catchUp() {
	if !g.CaughtUp.Swap(true) {
		g.Log.Info("caught up", "applied", g.Applier.Applied())
		g.Shell.CaughtUp()
	}
}
