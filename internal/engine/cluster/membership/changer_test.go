package membership

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// The leader, possibly on another node, rejects a change for lack of a quorum. The change is retried only if the new voters
// are the only ones missing.
func TestChangeWaitsForNewVotersOnly(t *testing.T) {
	t.Parallel()
	o := Changer{}
	for rejection, wantRetry := range map[error]bool{
		replica.ErrNoQuorum: false,
		fmt.Errorf("%w: %w", replica.ErrNewVoters, replica.ErrNoQuorum): true,
	} {
		if err := drive.NamedError(drive.ErrorName(drive.FromCore(rejection))); o.isRetryable(err) != wantRetry {
			t.Errorf("%v is received as %v: isRetryable = %t", rejection, err, !wantRetry)
		}
	}
}

// A change adds a node, but the response is late or lost, and a concurrent change removes the node again. The first change must
// not add it a second time. A node that was removed before the change was requested is still added.
func TestChangeDoesNotUndoConcurrentRemoval(t *testing.T) {
	t.Parallel()
	o := newTestChanger(t, Change{Add: membersAt(4, 5)})
	decide := func(now GroupReport) (string, error) {
		o.record(now)
		s, err := o.decide()
		return s.show(), err
	}
	if s, err := decide(reportAt(7, voters(1, 2, 3), 5)); err != nil ||
		s != "4=learner 5=learner @7" {
		t.Errorf("first step = %s, %v; want both learners added", s, err)
	}
	if s, err := decide(reportAt(8, voters(1, 2, 3), 5)); err != nil ||
		s != "4=learner 5=learner @8" {
		t.Errorf("retried step = %s, %v; want both learners added", s, err)
	}
	if s, err := decide(reportAt(10, withLearners([]uint64{1, 2, 3}, 5), 4)); !errors.Is(err, drive.ErrConflict) {
		t.Errorf("when node 4 was added and removed again: %s, %v, want ErrConflict", s, err)
	}
}

// localEnvironment supports only the calls that need no peer.
type localEnvironment struct {
	Environment
	group *drive.Group
}

func (e localEnvironment) Membership() *apply.Membership { return e.group.Applier.Membership() }

// newTestChanger returns a Changer for a group that has applied entry 7, and has the voters 1, 2 and 3.
func newTestChanger(t *testing.T, change Change) *Changer {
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

// Each remaining member reports the membership to a removed node, and some reports may be stale. A change that was undone in the
// meantime is not complete.
func TestRemovedNodeUsesNewestMembershipReport(t *testing.T) {
	t.Parallel()
	o := newTestChanger(t, Change{Add: membersAt(4), Remove: []uint64{1}})
	o.record(reportAt(7, withLearners([]uint64{1, 2, 3}, 4)))
	o.group.Removal.HandleMembershipReport(2, reportAt(10, voters(2, 3), 1, 4).Membership)
	o.group.Removal.HandleMembershipReport(3, reportAt(9, voters(2, 3, 4), 1).Membership)
	if o.hasRemovedSelf() {
		t.Errorf("the change that adds node 4 completed with %s, although node 4 was removed again", drive.DescribeMembership(o.Report.Membership))
	}
}

// A removed node is added again, based on the membership after its removal. The leader has not applied the removal yet, so its
// reports must not be mistaken for a concurrent removal.
func TestLaggingLeaderCausesNoConflict(t *testing.T) {
	t.Parallel()
	o := newTestChanger(t, Change{Version: 7, Add: membersAt(4)})
	o.record(reportAt(6, voters(1, 2, 3, 4)))
	if !o.leaderLags() {
		t.Error("leaderLags() = false for a leader at version 6 and a change at version 7, want true")
	}
	o.record(reportAt(7, voters(1, 2, 3), 4))
	if s, err := o.decide(); o.leaderLags() || err != nil || s.show() != "4=learner @7" {
		t.Errorf("step after the leader applied the removal = %s, %v; want node 4 added as a learner", s.show(), err)
	}
}

// ledByOne returns a report of leader 1, in which all members except those in down have caught up.
func ledByOne(report GroupReport, down ...uint64) GroupReport {
	report.Leader = 1
	for _, id := range drive.AllIDs(report.Membership.ConfState) {
		report.Progress = append(report.Progress, Progress{ID: id, Connected: !slices.Contains(down, id), Replicating: true})
	}
	return report
}

// Members 1 and 2 are replaced. The promotion is a step of its own if member 3 is down, or if shards have to move first.
func TestChangeThatCannotSucceedPromotesNoMember(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		add, down []uint64
		shards    int
		timeout   time.Duration
		want      string
		wantErr   error
	}{
		"no final quorum":          {add: []uint64{4}, down: []uint64{3}, wantErr: drive.ErrNoQuorum},
		"member 3 may reconnect":   {add: []uint64{4}, down: []uint64{3}, timeout: time.Nanosecond, want: "wait []"},
		"the new voters suffice":   {add: []uint64{4, 5}, down: []uint64{3}, want: "4=voter 5=voter @7"},
		"too few nodes for shards": {add: []uint64{4}, shards: 2, wantErr: drive.ErrInvalidChange},
		"enough nodes for shards":  {add: []uint64{4, 5}, down: []uint64{3}, shards: 2, want: "4=voter 5=voter @7"},
	} {
		c := newTestChanger(t, Change{Add: membersAt(test.add...), Remove: []uint64{1, 2}})
		n := c.group.Node
		n.Shards.Count, n.Shards.Replicas, n.ElectionTicks, n.Tick = test.shards, 3, 1, test.timeout
		c.record(ledByOne(reportAt(7, withLearners([]uint64{1, 2, 3}, test.add...)), test.down...))

		next, err := c.decide()
		if !errors.Is(err, test.wantErr) || (err == nil && next.show() != test.want) {
			t.Errorf("%s: got %q, %v; want %q, %v", name, next.show(), err, test.want, test.wantErr)
		}
	}
}

// transferEnvironment completes a leadership transfer in the given term.
type transferEnvironment struct {
	localEnvironment
	term uint64
}

func (e transferEnvironment) Call(GroupRequest) (GroupReport, error) {
	e.group.Term.Store(e.term)
	e.group.Role.Store(uint64(raft.StateFollower))
	return GroupReport{}, nil
}

// A change that is bound to term 5 outlives that term only through its own transfer, which ends in term 6.
func TestOnlyItsOwnTransferUnbindsAChange(t *testing.T) {
	t.Parallel()
	for term, want := range map[uint64]uint64{5: 5, 6: 0, 7: 5} {
		c := newTestChanger(t, Change{Remove: []uint64{1}})
		c.Term, c.env = 5, transferEnvironment{localEnvironment{group: c.group}, term}
		c.group.Term.Store(5)
		c.group.Role.Store(uint64(raft.StateLeader))
		c.record(ledByOne(reportAt(7, voters(1, 2, 3))))

		if err := c.transfer(); !errors.Is(err, errReplan) || c.Term != want {
			t.Errorf("transfer ends in term %d: Term = %d, error = %v; want %d and errReplan", term, c.Term, err, want)
		}
	}
}

func TestReplacedDiskIsNotReportedAsARemovedMember(t *testing.T) {
	t.Parallel()
	successor := replicaid.New(1, 7<<16)
	for want, members := range map[string][]uint64{"no longer a member": {2, 3}, "has replaced this disk": {2, 3, successor}} {
		g := newTestChanger(t, Change{}).group
		g.Node.Member = 1
		g.Removal.HandleMembershipReport(2, reportAt(9, voters(members...), 1).Membership)
		if how := g.Removal.Evidence().How; !strings.Contains(how, want) {
			t.Errorf("reason = %q, want %q", how, want)
		}
	}
}
