package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
)

// A caller that asks for something impossible is not told to ask again.
func TestRefusedChangeIsNotToBeRepeated(t *testing.T) {
	t.Parallel()
	for err, again := range map[error]bool{ErrNoLeader: true, ErrConflict: false,
		ErrInvalidChange: false} {
		e := &ChangeError{Err: err, Done: "node 1 is a voter"}
		if strings.Contains(e.Error(), "retry the same change") != again {
			t.Errorf("%v: %v", err, e)
		}
	}
}

// The leader, which may be another node, refuses a change for want of a quorum. The change only goes on if new voters are all that is
// missing.
func TestChangeWaitsForNewVotersOnly(t *testing.T) {
	t.Parallel()
	o := operation{}
	for refusal, goesOn := range map[error]bool{
		replica.ErrNoQuorum: false,
		fmt.Errorf("%w: %w", replica.ErrNewVoters, replica.ErrNoQuorum): true,
	} {
		answer := responseWithError(controlResponse{}, drive.FromCore(refusal))
		if err := answer.err(1); o.goesOn(err) != goesOn {
			t.Errorf("%v arrives as %v, and the change goes on: %t", refusal, err, !goesOn)
		}
	}
}

// A change adds a node, and another one removes it before this one looks again: the answer to its step may be late, or lost. It
// must not add the node once more. A node that had left before the change was asked for is added all the same.
func TestChangeDoesNotAddAgainWhatAnotherHasRemoved(t *testing.T) {
	t.Parallel()
	o := operation{change: Change{Add: membersAt(4, 5)}, seen: map[uint64]bool{}, close: map[uint64]time.Time{}}
	look := func(now Membership) (string, error) {
		o.now = now
		o.notice()
		s, err := o.decide()
		return s.show(), err
	}
	if s, err := look(Membership{Version: 7, Voters: membersAt(1, 2, 3), Removed: []uint64{5}}); err != nil ||
		s != "4=learner 5=learner @7" {
		t.Errorf("at first: %s, %v", s, err)
	}
	if s, err := look(Membership{Version: 8, Voters: membersAt(1, 2, 3), Removed: []uint64{5}}); err != nil ||
		s != "4=learner 5=learner @8" {
		t.Errorf("when the step was not made: %s, %v", s, err)
	}
	if s, err := look(Membership{Version: 10, Voters: membersAt(1, 2, 3), Learners: membersAt(5),
		Removed: []uint64{4}}); !errors.Is(err, ErrConflict) {
		t.Errorf("when node 4 was added and removed again: %s, %v, want ErrConflict", s, err)
	}
}

// groupAtSeven returns a group that has applied entry 7, and has the voters 1, 2 and 3.
func groupAtSeven(t *testing.T) *Group {
	t.Helper()
	g := openAlone(t).newGroup(6, blank{}, nil)
	members := apply.New(blank{})
	members.Init(apply.Position{Index: 7, Term: 1, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}}, nil)
	g.drive.Applier = drive.NewApplier(g.drive.Group, members)
	return g
}

// Each member that stays tells a node that was removed who the members are, and one of them may lag. What another change has
// undone since is not complete.
func TestNewestWordToARemovedNodeCounts(t *testing.T) {
	t.Parallel()
	g := groupAtSeven(t)
	o := operation{group: g, change: Change{Add: membersAt(4), Remove: []uint64{1}}, seen: map[uint64]bool{},
		close: map[uint64]time.Time{}, now: Membership{Version: 7, Voters: membersAt(1, 2, 3), Learners: membersAt(4)}}
	o.notice()
	g.handleMembershipReport(2, &Membership{Version: 10, Voters: membersAt(2, 3), Removed: []uint64{1, 4}})
	g.handleMembershipReport(3, &Membership{Version: 9, Voters: membersAt(2, 3, 4), Removed: []uint64{1}})
	if o.removedSelf() {
		t.Errorf("node 4 was removed again, and the change that adds it ends as complete with %s", &o.now)
	}
}

// A node was removed, and is to be added again as of the members without it. The leader has not applied its removal yet: what it
// says until then is no sign that another change has removed the node meanwhile.
func TestLeaderThatLagsIsNoConflict(t *testing.T) {
	t.Parallel()
	g := groupAtSeven(t)
	o := operation{group: g, change: Change{Version: 7, Add: membersAt(4)}, seen: map[uint64]bool{},
		close: map[uint64]time.Time{}, now: Membership{Version: 6, Voters: membersAt(1, 2, 3, 4)}}
	o.notice()
	if !o.lags() {
		t.Error("a leader at version 6 does not count as lagging, although the change was decided on version 7")
	}
	o.now = Membership{Version: 7, Voters: membersAt(1, 2, 3), Removed: []uint64{4}}
	o.notice()
	if s, err := o.decide(); o.lags() || err != nil || s.show() != "4=learner @7" {
		t.Errorf("when the leader has applied the removal: %s, %v", s.show(), err)
	}
}
