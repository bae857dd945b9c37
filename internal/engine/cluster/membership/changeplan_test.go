package membership

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

func voters(ids ...uint64) *pb.ConfState { return &pb.ConfState{Voters: ids} }

func withLearners(voters []uint64, learners ...uint64) *pb.ConfState {
	return &pb.ConfState{Voters: voters, Learners: learners}
}

func membersAt(ids ...uint64) (list []apply.Member) {
	for _, id := range ids {
		list = append(list, apply.Member{ID: id, Address: fmt.Sprint("host:", id)})
	}
	return list
}

func reportAt(version uint64, c *pb.ConfState, removed ...uint64) GroupReport {
	return GroupReport{Membership: &apply.Membership{Version: version, ConfState: c, Members: membersAt(drive.AllIDs(c)...), Removed: removed}}
}

// show writes a step in one line: "1=voter 2=nothing @7" is a change decided on version 7.
func (s action) show() string {
	var b strings.Builder
	switch {
	case s.isComplete:
		return "complete"
	case s.phase == PhaseTransferring:
		return "transfer"
	case len(s.Changes) == 0:
		var ids []uint64
		for _, p := range s.waitingFor {
			ids = append(ids, p.ID)
		}
		fmt.Fprint(&b, "wait ", ids)
	default:
		names := []string{pb.ConfChangeAddNode: "voter", pb.ConfChangeAddLearnerNode: "learner",
			pb.ConfChangeRemoveNode: "nothing", pb.ConfChangeUpdateNode: "known"}
		for _, part := range s.Changes {
			fmt.Fprintf(&b, "%d=%s ", part.GetNodeId(), names[part.GetType()])
		}
		fmt.Fprintf(&b, "@%d", s.Version)
	}
	return b.String()
}

// TestPlan holds the next step of a change for each state that a cluster can be found in.
func TestPlan(t *testing.T) {
	t.Parallel()
	three := reportAt(7, voters(1, 2, 3))
	with := func(learners ...uint64) GroupReport {
		return reportAt(7, withLearners([]uint64{1, 2, 3}, learners...))
	}
	joint := reportAt(8, &pb.ConfState{Voters: []uint64{2, 3, 4}, VotersOutgoing: []uint64{1, 2, 3}})
	replace := Change{Add: membersAt(4), Remove: []uint64{1}}
	all := Change{Add: membersAt(4, 5), Remove: []uint64{1, 2, 3}}
	five := reportAt(9, voters(1, 2, 3, 4, 5))
	moved := []apply.Member{{ID: 2, Address: "elsewhere:1"}}
	// The leader's options do not name this first member, so a change cannot store its peer address.
	unnamed := reportAt(0, voters(2))
	unnamed.Membership.Members, unnamed.WithoutAddress = []apply.Member{{ID: 2, Client: "client:1"}}, []uint64{2}
	both := Change{Add: membersAt(4, 5), Remove: []uint64{1, 2}}
	thirdDown := func(report GroupReport) GroupReport {
		for _, id := range drive.AllIDs(report.Membership.ConfState) {
			report.Progress = append(report.Progress, Progress{ID: id, Connected: id != 3})
		}
		return report
	}
	for name, test := range map[string]struct {
		change Change
		now    GroupReport
		leader uint64
		near   []uint64
		want   string
	}{
		"a new member learns":    {replace, three, 2, nil, "4=learner @7"},
		"two learn at once":      {all, three, 2, nil, "4=learner 5=learner @7"},
		"it catches up":          {replace, with(4), 2, nil, "wait [4]"},
		"one of two catches up":  {all, with(4, 5), 2, []uint64{5}, "wait [4]"},
		"voters switch":          {replace, with(4), 2, []uint64{4}, "4=voter 1=nothing @7"},
		"the leader hands over":  {replace, with(4), 1, []uint64{4}, "transfer"},
		"new voters come first":  {all, with(4, 5), 1, []uint64{4, 5}, "4=voter 5=voter @7"},
		"then a new one leads":   {all, five, 1, nil, "transfer"},
		"then the old ones go":   {all, five, 4, nil, "1=nothing 2=nothing 3=nothing @9"},
		"the joint one ends":     {replace, joint, 2, nil, "wait []"},
		"done":                   {replace, reportAt(0, voters(2, 3, 4)), 2, nil, "complete"},
		"a learner stays one":    {Change{Learn: membersAt(4)}, with(4), 2, []uint64{4}, "complete"},
		"a learner catches up":   {Change{Learn: membersAt(4)}, with(4), 2, nil, "wait [4]"},
		"a learner is promoted":  {Change{Promote: []uint64{4}}, with(4), 2, []uint64{4}, "4=voter @7"},
		"a learner is removed":   {Change{Remove: []uint64{4}}, with(4), 2, nil, "4=nothing @7"},
		"nobody is removed":      {Change{Remove: []uint64{9}}, three, 2, nil, "complete"},
		"an address changes":     {Change{Readdress: moved}, three, 2, nil, "2=known @7"},
		"it has changed already": {Change{Readdress: membersAt(2)}, three, 2, nil, "complete"},
		"only a client address":  {Change{Readdress: unnamed.Membership.Members}, unnamed, 2, nil, "complete"},

		"the remaining voter is down":     {both, thirdDown(with(4, 5)), 1, []uint64{4, 5}, "4=voter 5=voter @7"},
		"then a promoted voter leads":     {both, thirdDown(five), 1, nil, "transfer"},
		"another remaining voter is up":   {replace, thirdDown(with(4)), 1, []uint64{4}, "transfer"},
		"no voter can succeed the leader": {Change{Remove: both.Remove}, thirdDown(three), 1, nil, "transfer"},
	} {
		test.now.Leader = test.leader
		s, err := test.change.plan(&test.now, nil, func(id uint64) bool {
			for _, near := range test.near {
				if near == id {
					return true
				}
			}
			return false
		})
		if got := s.show(); err != nil || got != test.want {
			t.Errorf("%s: %s, %v, want %s", name, got, err, test.want)
		}
	}
	_, err := replace.plan(&three, map[uint64]bool{4: true}, nil)
	if !errors.Is(err, drive.ErrConflict) {
		t.Errorf("a new member that another change has removed: %v, want ErrConflict", err)
	}
}
