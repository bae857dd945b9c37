package rejoin

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/cluster/membership"
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
)

// replaceTicks is Config.ReplaceAfter in these tests.
const replaceTicks = 100

// after returns the step that the replica asks for so many ticks later, in the words of raft: v makes a voter, l a learner, r removes.
func (k *rejoiner) after(ticks int64, l leaderView) string {
	k.now += ticks
	r := k.rejoin
	report := &membership.GroupReport{Membership: &apply.Membership{Version: 9, ConfState: l.Members}, IsLeader: true}
	for _, id := range drive.AllIDs(l.Members) {
		report.Progress = append(report.Progress,
			membership.Progress{ID: id, Connected: id == k.Node.ID() || l.Connected(id), Replicating: l.CaughtUp})
		if l.Dialled(id) {
			r.dialsForOtherReplicas[dialForOtherReplica{peer: 2, incarnation: 7, target: id}] = k.now
		}
		report.Membership.Members = append(report.Membership.Members, apply.Member{ID: id, Incarnation: 7})
	}
	r.requests = nil
	r.stepGroup(k.Group, 2, report)
	if len(r.requests) == 0 {
		return ""
	}
	var words []string
	for _, step := range r.requests[0].Changes {
		kind := map[pb.ConfChangeType]string{pb.ConfChangeAddNode: "v", pb.ConfChangeAddLearnerNode: "l", pb.ConfChangeRemoveNode: "r"}
		name := map[uint64]string{1: "first", deadDisk: "dead", newDisk: "new"}
		words = append(words, kind[step.GetType()]+":"+name[step.GetNodeId()])
	}
	return strings.Join(words, " ")
}

// leaderView is what the leader reports, and for which replicas it dials this node.
type leaderView struct {
	Members            *pb.ConfState
	Connected, Dialled func(id uint64) bool
	CaughtUp           bool
}

func all(uint64) bool  { return true }
func none(uint64) bool { return false }

// look is that of a leader which dials this address in vain for the other replicas.
func look(members *pb.ConfState) leaderView {
	return leaderView{Members: members, Connected: none, Dialled: all}
}

func withLearners(voters []uint64, learners ...uint64) *pb.ConfState {
	return &pb.ConfState{Voters: voters, Learners: learners}
}

func TestStepsOfARejoin(t *testing.T) {
	three, others := []uint64{1, 2, 3}, []uint64{2, 3}
	for name, c := range map[string]struct {
		self     uint64
		members  *pb.ConfState
		caughtUp bool
		want     string
	}{
		"a learner first":                {newDisk, withLearners(three), true, "l:new"},
		"in the place of a dead one":     {newDisk, withLearners(three, deadDisk), false, "l:new r:dead"},
		"it catches up":                  {newDisk, withLearners(three, newDisk), false, ""},
		"one step makes it the voter":    {newDisk, withLearners(three, newDisk), true, "v:new r:first"},
		"and removes all other replicas": {newDisk, withLearners(three, deadDisk, newDisk), true, "v:new r:first r:dead"},
		"a joint change comes first":     {newDisk, &pb.ConfState{Voters: three, VotersOutgoing: []uint64{1, 2, 4}}, true, ""},
		"it is in":                       {newDisk, voters(2, 3, newDisk), true, ""},
		"the member was a learner":       {newDisk, withLearners(others, 1), true, "l:new r:first"},
		"and stays one":                  {newDisk, withLearners(others, newDisk), true, ""},
		"also beside a dead one":         {newDisk, withLearners(others, deadDisk, newDisk), true, "r:dead"},
		"the member was removed":         {newDisk, voters(2, 3), true, ""},
		"the former disk is back":        {1, withLearners(three, deadDisk), false, "r:dead"},
	} {
		t.Run(name, func(t *testing.T) {
			k, l := newRejoiner(t, c.self), look(c.members)
			l.CaughtUp = c.caughtUp
			for _, ticks := range []int64{1000, replaceTicks - 1} { // it counts from the first look
				if got := k.after(ticks, l); got != "" {
					t.Fatalf("asks for %q before the other replicas have been away long enough", got)
				}
			}
			if got := k.after(1, l); got != c.want {
				t.Errorf("asks for %q, want %q", got, c.want)
			}
		})
	}
}

// However long it takes, the replica does not rejoin in these cases, and the node says why.
func TestWhatPreventsARejoin(t *testing.T) {
	for name, c := range map[string]struct {
		connected, dialled func(uint64) bool
		replaceAfter       time.Duration
		says               string
		class              error
	}{
		"the other replica runs":       {all, all, time.Second, "two machines use the same ID", drive.ErrRefused},
		"no member dials this address": {none, none, time.Second, "has a different address for member 1", drive.ErrNotAdded},
		"never":                        {none, all, -1, "waiting for an operator", drive.ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			k := newRejoiner(t, newDisk)
			k.node.ReplaceAfter = c.replaceAfter
			for range 2 {
				if got := k.after(1e6, leaderView{voters(1, 2, 3), c.connected, c.dialled, true}); got != "" {
					t.Errorf("asks for %q", got)
				}
			}
			err := k.ParticipationError()
			if !errors.Is(err, drive.ErrRejoining) || !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("the node says %q, want %v and %q", err, c.class, c.says)
			}
		})
	}
}

// An operator has made it a learner. It asks for nothing, and needs the operator again only when it has caught up.
func TestAdmittedByHandCatchesUp(t *testing.T) {
	k, l := newRejoiner(t, newDisk), look(withLearners([]uint64{1, 2, 3}, newDisk))
	k.node.ReplaceAfter = -1
	for caughtUp, want := range map[bool]string{false: "catching up", true: "waiting for an operator"} {
		l.CaughtUp = caughtUp
		if got, err := k.after(1e6, l), k.node.RejoinError(k.Group); got != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("asks for %q and says %v, want %q", got, err, want)
		}
	}
}

// The former disk may be back for a moment while the new replica catches up. The wait begins again then.
func TestSilenceCountsFromTheLastConnection(t *testing.T) {
	k, away := newRejoiner(t, newDisk), look(withLearners([]uint64{1, 2, 3}, newDisk))
	away.CaughtUp = true
	back := away
	back.Connected = all
	got := []string{k.after(0, away), k.after(replaceTicks, back), k.after(replaceTicks-1, away), k.after(1, away)}
	if want := []string{"", "", "", "v:new r:first"}; !slices.Equal(got, want) {
		t.Errorf("asks for %q, want %q", got, want)
	}
}

// A replica that has been a member, and is none at the leader, was removed or has the log of another cluster.
func TestRemovedReplicaDoesNotRejoin(t *testing.T) {
	k := newRejoiner(t, newDisk)
	k.applies(withLearners([]uint64{1, 2, 3}, newDisk))
	if got := k.after(0, look(voters(1, 2, 3))) + k.after(replaceTicks, look(voters(1, 2, 3))); got != "" {
		t.Errorf("asks for %q", got)
	}
}

// By what it has applied, a replica knows whether Rejoin has work to do, and whether it has its member's part.
func TestWhoAsksTheLeader(t *testing.T) {
	three := []uint64{1, 2, 3}
	for name, c := range map[string]struct {
		self              uint64
		members           *pb.ConfState
		asks, isRejoining bool
	}{
		"an empty new replica":                {newDisk, voters(), true, true},
		"one with the old snapshot":           {newDisk, withLearners(three), true, true},
		"a learner beside the old replica":    {newDisk, withLearners(three, newDisk), true, true},
		"a voter":                             {newDisk, voters(2, 3, newDisk), false, false},
		"a member that only learns":           {newDisk, withLearners(three[1:], newDisk), false, false},
		"an empty initial replica":            {1, voters(), false, false},
		"an initial replica that is replaced": {1, voters(2, 3, newDisk), false, false},
		"one beside a dead learner":           {1, withLearners(three, deadDisk), true, false},
	} {
		k := newRejoiner(t, c.self)
		k.applies(c.members)
		if err := k.node.RejoinError(k.Group); k.rejoin.needsReport(k.Group) != c.asks || errors.Is(err, drive.ErrRejoining) != c.isRejoining {
			t.Errorf("%s: asks: %t, %v; want %t, and rejoining: %t", name, k.rejoin.needsReport(k.Group), err, c.asks, c.isRejoining)
		}
	}
	k := newRejoiner(t, newDisk)
	k.Removal.Learn(drive.Removal{How: "removed", Told: true})
	if k.rejoin.needsReport(k.Group) {
		t.Error("a replica that was removed asks")
	}
}

// A member that a person has removed waits to be added, whichever replica ID it has.
func TestReplicaOfARemovedMemberWaitsToBeAdded(t *testing.T) {
	k := newRejoiner(t, newDisk)
	k.after(0, look(voters(2, 3)))
	err := k.ParticipationError()
	if errors.Is(err, drive.ErrRejoining) || !errors.Is(err, drive.ErrNotAdded) || !strings.Contains(err.Error(), "does not have node 1 yet") {
		t.Errorf("the node says %q", err)
	}
}

// The nodes of a group that has removed the member may refuse it, so a quorum check of that group might never end.
func TestReplicaKeepsItsLogIfOneGroupHasRemovedItsMember(t *testing.T) {
	for isReplaced, members := range map[bool]*pb.ConfState{true: voters(2, 3, newDisk), false: voters(2, 3)} {
		k := newRejoiner(t, 1)
		k.rejoin.groups.replaced[k.ID+1] = true
		k.applies(members)
		if got := k.rejoin.isReplaced(); got != isReplaced {
			t.Errorf("after it has applied %v, isReplaced = %t", members, got)
		}
		k.after(0, look(members))
		if got := k.rejoin.isReplaced(); got != isReplaced {
			t.Errorf("after the leader has reported %v, isReplaced = %t", members, got)
		}
	}
}
