package rejoin

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// replaceTicks is Config.ReplaceAfter in these tests.
const replaceTicks = 100

// after advances the clock, and returns the step that the replica requests in Raft's notation: v adds a voter, l adds a learner,
// r removes.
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

// leaderView describes the leader's report. Dialled reports whether the leader dials this node expecting the given replica ID.
type leaderView struct {
	Members            *pb.ConfState
	Connected, Dialled func(id uint64) bool
	CaughtUp           bool
}

func all(uint64) bool  { return true }
func none(uint64) bool { return false }

// viewOf returns the view of a leader that unsuccessfully dials this address for the member's other replicas.
func viewOf(members *pb.ConfState) leaderView {
	return leaderView{Members: members, Connected: none, Dialled: all}
}

func withLearners(voters []uint64, learners ...uint64) *pb.ConfState {
	return &pb.ConfState{Voters: voters, Learners: learners}
}

func TestRejoinSteps(t *testing.T) {
	three, others := []uint64{1, 2, 3}, []uint64{2, 3}
	for name, c := range map[string]struct {
		self     uint64
		members  *pb.ConfState
		caughtUp bool
		want     string
	}{
		"joins as a learner":               {newDisk, withLearners(three), true, "l:new"},
		"replaces a dead learner":          {newDisk, withLearners(three, deadDisk), false, "l:new r:dead"},
		"still catching up":                {newDisk, withLearners(three, newDisk), false, ""},
		"promoted in one step":             {newDisk, withLearners(three, newDisk), true, "v:new r:first"},
		"promotion removes other replicas": {newDisk, withLearners(three, deadDisk, newDisk), true, "v:new r:first r:dead"},
		"waits for a joint change":         {newDisk, &pb.ConfState{Voters: three, VotersOutgoing: []uint64{1, 2, 4}}, true, ""},
		"already a voter":                  {newDisk, voters(2, 3, newDisk), true, ""},
		"the member was a learner":         {newDisk, withLearners(others, 1), true, "l:new r:first"},
		"a learner is not promoted":        {newDisk, withLearners(others, newDisk), true, ""},
		"learner removes a dead learner":   {newDisk, withLearners(others, deadDisk, newDisk), true, "r:dead"},
		"the member was removed":           {newDisk, voters(2, 3), true, ""},
		"the previous disk returns":        {1, withLearners(three, deadDisk), false, "r:dead"},
	} {
		t.Run(name, func(t *testing.T) {
			k, l := newRejoiner(t, c.self), viewOf(c.members)
			l.CaughtUp = c.caughtUp
			for _, ticks := range []int64{1000, replaceTicks - 1} { // the delay starts at the first report
				if got := k.after(ticks, l); got != "" {
					t.Fatalf("step before ReplaceAfter = %q, want none", got)
				}
			}
			if got := k.after(1, l); got != c.want {
				t.Errorf("step = %q, want %q", got, c.want)
			}
		})
	}
}

// In these cases the replica never rejoins, and the node reports the reason.
func TestRejoinIsBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		connected, dialled func(uint64) bool
		replaceAfter       time.Duration
		wantText           string
		class              error
	}{
		"the other replica runs":       {all, all, time.Second, "two machines use the same ID", drive.ErrRefused},
		"no member dials this address": {none, none, time.Second, "has a different address for member 1", drive.ErrNotAdded},
		"replace_after is never":       {none, all, -1, "waiting for an operator", drive.ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			k := newRejoiner(t, newDisk)
			k.node.ReplaceAfter = c.replaceAfter
			for range 2 {
				if got := k.after(1e6, leaderView{voters(1, 2, 3), c.connected, c.dialled, true}); got != "" {
					t.Errorf("step = %q, want none", got)
				}
			}
			err := k.ParticipationError()
			if !errors.Is(err, drive.ErrRejoining) || !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.wantText) {
				t.Errorf("ParticipationError() = %q, want %v and %q", err, c.class, c.wantText)
			}
		})
	}
}

// An operator has added the replica as a learner. It requests no step, and needs the operator again only after it has caught up.
func TestManuallyAddedLearnerCatchesUp(t *testing.T) {
	k, l := newRejoiner(t, newDisk), viewOf(withLearners([]uint64{1, 2, 3}, newDisk))
	k.node.ReplaceAfter = -1
	for caughtUp, want := range map[bool]string{false: "catching up", true: "waiting for an operator"} {
		l.CaughtUp = caughtUp
		if got, err := k.after(1e6, l), k.node.RejoinError(k.Group); got != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("step = %q, RejoinError = %v; want no step and %q", got, err, want)
		}
	}
}

// The previous replica may reconnect briefly while the new one catches up. That restarts the delay.
func TestReplaceDelayRestartsOnReconnect(t *testing.T) {
	k, disconnected := newRejoiner(t, newDisk), viewOf(withLearners([]uint64{1, 2, 3}, newDisk))
	disconnected.CaughtUp = true
	reconnected := disconnected
	reconnected.Connected = all
	got := []string{k.after(0, disconnected), k.after(replaceTicks, reconnected), k.after(replaceTicks-1, disconnected), k.after(1, disconnected)}
	if want := []string{"", "", "", "v:new r:first"}; !slices.Equal(got, want) {
		t.Errorf("steps = %q, want %q", got, want)
	}
}

// A former member that is missing from the leader's membership was removed, or has another cluster's log.
func TestRemovedReplicaDoesNotRejoin(t *testing.T) {
	k := newRejoiner(t, newDisk)
	k.applyMembership(withLearners([]uint64{1, 2, 3}, newDisk))
	if got := k.after(0, viewOf(voters(1, 2, 3))) + k.after(replaceTicks, viewOf(voters(1, 2, 3))); got != "" {
		t.Errorf("step = %q, want none", got)
	}
}

// The applied membership determines whether a replica needs the leader's report, and whether it is still rejoining.
func TestNeedsReport(t *testing.T) {
	three := []uint64{1, 2, 3}
	for name, c := range map[string]struct {
		self              uint64
		members           *pb.ConfState
		want, isRejoining bool
	}{
		"an empty new replica":                {newDisk, voters(), true, true},
		"a replica with the old snapshot":     {newDisk, withLearners(three), true, true},
		"a learner and the old replica":       {newDisk, withLearners(three, newDisk), true, true},
		"a voter":                             {newDisk, voters(2, 3, newDisk), false, false},
		"a permanent learner":                 {newDisk, withLearners(three[1:], newDisk), false, false},
		"an empty initial replica":            {1, voters(), false, false},
		"an initial replica that is replaced": {1, voters(2, 3, newDisk), false, false},
		"a voter and a dead learner":          {1, withLearners(three, deadDisk), true, false},
	} {
		k := newRejoiner(t, c.self)
		k.applyMembership(c.members)
		if err := k.node.RejoinError(k.Group); k.rejoin.needsReport(k.Group) != c.want || errors.Is(err, drive.ErrRejoining) != c.isRejoining {
			t.Errorf("%s: needsReport = %t, RejoinError = %v; want %t, and rejoining: %t", name, k.rejoin.needsReport(k.Group), err, c.want, c.isRejoining)
		}
	}
	k := newRejoiner(t, newDisk)
	k.Removal.Learn(drive.Removal{How: "removed", Told: true})
	if k.rejoin.needsReport(k.Group) {
		t.Error("needsReport = true for a removed replica, want false")
	}
}

// A member that an operator has removed waits to be added, regardless of its replica ID.
func TestReplicaOfARemovedMemberWaitsToBeAdded(t *testing.T) {
	k := newRejoiner(t, newDisk)
	k.after(0, viewOf(voters(2, 3)))
	err := k.ParticipationError()
	if errors.Is(err, drive.ErrRejoining) || !errors.Is(err, drive.ErrNotAdded) || !strings.Contains(err.Error(), "does not have node 1 yet") {
		t.Errorf("ParticipationError() = %q, want ErrNotAdded", err)
	}
}

// A replica does not count as replaced, and so keeps its WAL, if any group has removed its member. That group's nodes may reject the
// replica, so the quorum check before a WAL reset might never complete.
func TestReplicaKeepsItsLogIfOneGroupHasRemovedItsMember(t *testing.T) {
	for isReplaced, members := range map[bool]*pb.ConfState{true: voters(2, 3, newDisk), false: voters(2, 3)} {
		k := newRejoiner(t, 1)
		k.rejoin.groups.replaced[k.ID+1] = true
		k.applyMembership(members)
		if got := k.rejoin.isReplaced(); got != isReplaced {
			t.Errorf("after applying %v: unexpected isReplaced() = %t", members, got)
		}
		k.after(0, viewOf(members))
		if got := k.rejoin.isReplaced(); got != isReplaced {
			t.Errorf("after the leader reported %v: unexpected isReplaced() = %t", members, got)
		}
	}
}
