package membership

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/wal"
)

// The leader, which may be another node, refuses a change for want of a quorum. The change only goes on if new voters are all that is
// missing.
func TestChangeWaitsForNewVotersOnly(t *testing.T) {
	t.Parallel()
	o := Changer{}
	for refusal, goesOn := range map[error]bool{
		replica.ErrNoQuorum: false,
		fmt.Errorf("%w: %w", replica.ErrNewVoters, replica.ErrNoQuorum): true,
	} {
		if err := drive.NamedError(drive.ErrorName(drive.FromCore(refusal))); o.isRetryable(err) != goesOn {
			t.Errorf("%v arrives as %v, and the change goes on: %t", refusal, err, !goesOn)
		}
	}
}

// A change adds a node, and another one removes it before this one looks again: the answer to its step may be late, or lost. It
// must not add the node once more. A node that had left before the change was asked for is added all the same.
func TestChangeDoesNotAddAgainWhatAnotherHasRemoved(t *testing.T) {
	t.Parallel()
	o := changerAtSeven(t, Change{Add: membersAt(4, 5)})
	look := func(now GroupReport) (string, error) {
		o.record(now)
		s, err := o.decide()
		return s.show(), err
	}
	if s, err := look(reportAt(7, voters(1, 2, 3), 5)); err != nil ||
		s != "4=learner 5=learner @7" {
		t.Errorf("at first: %s, %v", s, err)
	}
	if s, err := look(reportAt(8, voters(1, 2, 3), 5)); err != nil ||
		s != "4=learner 5=learner @8" {
		t.Errorf("when the step was not made: %s, %v", s, err)
	}
	if s, err := look(reportAt(10, withLearners([]uint64{1, 2, 3}, 5), 4)); !errors.Is(err, drive.ErrConflict) {
		t.Errorf("when node 4 was added and removed again: %s, %v, want ErrConflict", s, err)
	}
}

// localEnvironment supports only the calls that need no peer.
type localEnvironment struct {
	Environment
	group *drive.Group
}

func (e localEnvironment) Membership() *apply.Membership { return e.group.Applier.Membership() }

// changerAtSeven returns a Changer for a group that has applied entry 7, and has the voters 1, 2 and 3.
func changerAtSeven(t *testing.T, change Change) *Changer {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: crashfs.NewMem(), Dir: "wal", SegmentBytes: 1 << 20, Inline: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	g := &drive.Group{ID: 1, Node: &drive.Node{Peers: drive.NewPeers(1)}, Logger: slog.New(slog.DiscardHandler)}
	g.Node.SetLog(log, clusterid.Derive("test", ""), clusterid.Record{})
	members := apply.New(nil)
	members.Init(apply.Position{Index: 7, Term: 1, Members: voters(1, 2, 3)}, nil)
	g.Applier = drive.NewApplier(g, members)
	c := NewChanger(drive.NewDriver(g, nil).Group, change, localEnvironment{group: g})
	c.change = change
	return c
}

// Each member that stays tells a node that was removed who the members are, and one of them may lag. What another change has
// undone since is not complete.
func TestNewestWordToARemovedNodeCounts(t *testing.T) {
	t.Parallel()
	o := changerAtSeven(t, Change{Add: membersAt(4), Remove: []uint64{1}})
	o.record(reportAt(7, withLearners([]uint64{1, 2, 3}, 4)))
	o.group.Removal.HandleMembershipReport(2, reportAt(10, voters(2, 3), 1, 4).Membership)
	o.group.Removal.HandleMembershipReport(3, reportAt(9, voters(2, 3, 4), 1).Membership)
	if o.hasRemovedSelf() {
		t.Errorf("node 4 was removed again, and the change that adds it ends as complete with %s", drive.DescribeMembership(o.Report.Membership))
	}
}

// A node was removed, and is to be added again as of the members without it. The leader has not applied its removal yet: what it
// says until then is no sign that another change has removed the node meanwhile.
func TestLeaderThatLagsIsNoConflict(t *testing.T) {
	t.Parallel()
	o := changerAtSeven(t, Change{Version: 7, Add: membersAt(4)})
	o.record(reportAt(6, voters(1, 2, 3, 4)))
	if !o.leaderLags() {
		t.Error("a leader at version 6 does not count as lagging, although the change was decided on version 7")
	}
	o.record(reportAt(7, voters(1, 2, 3), 4))
	if s, err := o.decide(); o.leaderLags() || err != nil || s.show() != "4=learner @7" {
		t.Errorf("when the leader has applied the removal: %s, %v", s.show(), err)
	}
}
