package drive

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// Door decides how the life of this node takes the place of its member's other lives. The node looks at each group's leader, and
// asks it for the next step: it becomes a learner, catches up, and one joint change gives it the member's part and removes all
// other lives. These are ordinary changes of the membership, so raft's safety does not depend on anything here, and the leader makes
// none without a majority before and after it (replica/poll.go).
//
// Each step follows from the membership alone. So the next life goes on wherever this one has ended.
type Door struct {
	node  *Node
	heard answers[int64] // by other life: the tick at which a leader was connected to it last, or it was first seen
}

// NewDoor makes the door of a node. Its methods may be called from any goroutine.
func NewDoor(n *Node) *Door { return &Door{node: n} }

// LeaderReport is what the leader of a group has answered, with what this node knows itself.
type LeaderReport struct {
	Members   *pb.ConfState
	Connected func(id uint64) bool // whether the leader is connected to a life
	// Dialled reports whether a member looks for a life at the address of this node. Otherwise this is not the machine that the
	// cluster means: it may belong to another cluster of the same name.
	Dialled  func(id uint64) bool
	CaughtUp bool // this node lacks only a few entries
}

// doorStatus is how far this life is with entering a group.
type doorStatus struct {
	waits   string // what it waits for; "" = the member is not in the group
	dialled bool
}

// OtherLives returns the lives of the same member that a configuration has beside self.
func OtherLives(c *pb.ConfState, self uint64) []uint64 {
	return slices.DeleteFunc(AllIDs(c), func(id uint64) bool { return id == self || !lifeid.Same(id, self) })
}

// Knocks reports whether the door has work in this group. A first life never asks to be let in, because its id does not tell which
// cluster its log belongs to. A removed life does not ask either.
func (g *Group) Knocks() bool {
	if !g.Begun.Load() || g.Failure() != nil || g.NodeRemoved() {
		return false
	}
	self, members := g.Node.ID(), g.Applier.Membership().State
	if IsMember(members, self) {
		return len(OtherLives(members, self)) > 0
	}
	return lifeid.IsLater(self)
}

// WaitsToBeAdded reports whether this life has nothing of the group and cannot ask to be let in. No leader tells it anything, so it
// has to ask whether another life has its member's place.
func (g *Group) WaitsToBeAdded() bool {
	return !lifeid.IsLater(g.Node.ID()) && g.Applier.Applied() == 0 && g.Leader.Load() == 0
}

// InAnyGroup reports whether some group may still have this replica as a voter or learner. A learner counts, because its
// promotion may be committed and not yet applied here.
//
// All groups share the log. So a replica that was replaced in one group keeps its log and its ID while InAnyGroup is true, and
// rejoins that group. This is safe because the log is intact: Raft sees a removed member that is added again.
func (n *Node) InAnyGroup() bool {
	isOut := map[uint64]bool{}
	n.Process.Each(func(g *Group) {
		isListed := !g.Begun.Load() || IsMember(g.Applier.Membership().State, n.ID()) // the membership may not be loaded yet
		isOut[g.ID] = g.NodeRemoved() || !isListed
	})
	// The log also has the groups that the program has not started yet.
	log := n.Wal()
	return slices.ContainsFunc(log.Groups(), func(id uint64) bool { return !isOut[id] && log.Group(id).LastIndex() > 0 })
}

// FollowsAnyLeader reports whether this replica is a member of a group that has a leader. That outweighs the rejections by
// members of other groups.
func (n *Node) FollowsAnyLeader() (found bool) {
	n.Process.Each(func(g *Group) {
		if g.Leader.Load() != 0 && !g.NodeRemoved() && IsMember(g.Applier.Membership().State, n.ID()) {
			found = true
		}
	})
	return found
}

// MayBeReplaced reports whether the group runs without this replica, so that another replica of the member may have its place.
func (g *Group) MayBeReplaced() bool {
	isOut := g.NodeRemoved() || g.WaitsToBeAdded()
	return isOut && g.Begun.Load() && g.Failure() == nil
}

// Next returns the change to request from the leader, on the reported version of the membership. It returns nil when there is none
// now.
func (d *Door) Next(g *Group, l LeaderReport) (steps []*pb.ConfChangeSingle) {
	self, others := d.node.ID(), OtherLives(l.Members, d.node.ID())
	isIn := IsMember(l.Members, self)
	k := doorStatus{dialled: isIn || slices.ContainsFunc(others, l.Dialled)}
	defer func() { g.setDoorStatus(k) }()
	if len(others) == 0 && !isIn {
		return nil // it waits for a person to add it
	}
	if k.waits = d.reasonToWait(l, others, k.dialled); k.waits != "" {
		if k.waits == needsOperator && isIn && !l.CaughtUp {
			k.waits = catchingUp // an operator has let it in
		}
		return nil
	}
	k.waits = catchingUp
	votes := func(id uint64) bool { return slices.Contains(l.Members.GetVoters(), id) }
	switch {
	case len(l.Members.GetVotersOutgoing()) > 0:
		return nil
	case !isIn && IsMember(g.Applier.Membership().State, self) && !g.NodeRemoved():
		return nil // it has been in: it has missed its removal, or its log is of another cluster
	case !isIn:
		steps = append(steps, single(pb.ConfChangeAddLearnerNode, self))
		others = slices.DeleteFunc(others, votes) // they stay until this life can vote
	case votes(self) || !slices.ContainsFunc(others, votes):
	case l.CaughtUp:
		steps = append(steps, single(pb.ConfChangeAddNode, self))
	default:
		return nil
	}
	for _, id := range others {
		steps = append(steps, single(pb.ConfChangeRemoveNode, id))
	}
	return steps
}

const (
	catchingUp    = "catching up"
	needsOperator = `replace_after is "never", so it waits for an operator`
)

// reasonToWait says why the other lives keep their place for now, "" when they do not.
func (d *Door) reasonToWait(l LeaderReport, others []uint64, dialled bool) string {
	n := d.node
	now, member, silence := n.Peers.Ticks(), lifeid.Member(n.ID()), n.ReplaceAfter
	for _, id := range others {
		d.heard.add(id, now, func(int64) bool { return l.Connected(id) })
		silence = min(silence, time.Duration(now-d.heard.get()[id])*n.Tick)
	}
	switch {
	case len(others) == 0:
		return ""
	case slices.ContainsFunc(others, l.Connected):
		return fmt.Sprintf("member %d also runs with another data directory: two machines have one id", member)
	case !dialled:
		return fmt.Sprintf("the cluster does not look for member %d at this address: it has moved, or this node is of another "+
			"cluster", member)
	case n.ReplaceAfter < 0:
		return needsOperator
	case silence < n.ReplaceAfter:
		return fmt.Sprintf("it is let in when the member's former disk has been away for %v", n.ReplaceAfter)
	}
	return ""
}

func single(kind pb.ConfChangeType, id uint64) *pb.ConfChangeSingle {
	return &pb.ConfChangeSingle{Type: &kind, NodeId: &id}
}

func (g *Group) setDoorStatus(k doorStatus) {
	if before := g.door.Swap(&k); k.waits != "" && (before == nil || before.waits != k.waits) {
		g.Log.Info("new disk", "state", k.waits)
	}
}

// HasNoPart reports whether the leader has told that the group has no life of this member.
func (g *Group) HasNoPart() bool {
	k := g.door.Load()
	return k != nil && k.waits == ""
}

// AtDoor says what a later life still waits for before it has the role of its member in the group. It returns nil for any other life.
func (g *Group) AtDoor() error {
	self, members := g.Node.ID(), g.Applier.Membership().State
	if !lifeid.IsLater(self) || g.NodeRemoved() {
		return nil
	}
	// Until the joint change has ended the group needs a majority with the old life in it, so it cannot bear the next loss.
	isOther := func(id uint64) bool { return id != self && lifeid.Same(id, self) }
	otherVotes := slices.ContainsFunc(members.GetVoters(), isOther) || slices.ContainsFunc(members.GetVotersOutgoing(), isOther)
	if isIn := IsMember(members, self); isIn && !otherVotes || !isIn && g.HasNoPart() {
		return nil
	}
	waits := "looking for the leader"
	if k := g.door.Load(); g.Leader.Load() != 0 && (k == nil || k.waits == "") {
		waits = catchingUp
	} else if k != nil {
		waits = cmp.Or(k.waits, waits)
	}
	return fmt.Errorf("%w: group %d: %s", ErrNewDisk, g.ID, waits)
}

// notAdded says why a node refuses calls while it is not in the group yet.
func (g *Group) notAdded() error {
	err, k := g.AtDoor(), g.door.Load()
	switch {
	case err == nil:
		return fmt.Errorf("%w: group %d does not have node %d yet", ErrNotAdded, g.ID, lifeid.Member(g.Node.ID()))
	case k != nil && k.dialled:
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
