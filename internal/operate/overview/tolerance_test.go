package overview_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// reportVoters makes a member report group 20 with the given voters, either in brief, as for the status page, or in full.
func reportVoters(s *admin.Status, isBrief bool, voters []uint64) {
	if isBrief {
		s.Recent = &admin.Recent{Groups: []admin.GroupBrief{{Group: 20, Voters: voters}}}
		return
	}

	g := admin.Group{Group: 20}
	for _, id := range voters {
		g.Membership.Voters = append(g.Membership.Voters, admin.Member{ID: id})
	}
	s.Groups = append(s.Groups, g)
}

func TestToleranceCoversEveryGroup(t *testing.T) {
	t.Parallel()
	all := []uint64{1, 2, 3}
	for name, test := range map[string]struct {
		views  [3][]uint64 // the voters of group 20 according to each member
		change func(a []overview.Response)
		want   string
	}{
		"all members vote":            {views: [3][]uint64{all, all, all}, want: "spare 1, needed []"},
		"two members vote":            {views: [3][]uint64{nil, {2, 3}, {2, 3}}, want: "spare 0, needed [2 3]"},
		"one member votes":            {views: [3][]uint64{nil, nil, {3}}, want: "spare 0, needed [3]"},
		"a former member's view":      {views: [3][]uint64{{2, 3}, nil, nil}, want: "spare 1, needed []"},
		"one voter reports no voters": {views: [3][]uint64{nil, nil, {2, 3}}, want: "spare 0, needed [2 3]"},
		"the group has lost its quorum, and group 1 has not": {
			views: [3][]uint64{nil, {2, 3}, {2, 3}},
			change: func(a []overview.Response) {
				setDown(a, 3)
				a[1].Status.Summary.NotReady = 1
			},
			want: "spare 0, needed [1 2]",
		},
	} {
		for _, isBrief := range []bool{false, true} {
			responses := three()
			for i, voters := range test.views {
				reportVoters(responses[i].Status, isBrief, voters)
			}
			if test.change != nil {
				test.change(responses)
			}

			needed := slices.DeleteFunc(slices.Clone(all), func(id uint64) bool { return !overview.IsNeededForQuorum(responses, id) })
			got := fmt.Sprintf("spare %d, needed %v", overview.Of(responses, nil, "").FailureTolerance, needed)
			if got != test.want {
				t.Errorf("%s, in brief: %v: got %s, want %s", name, isBrief, got, test.want)
			}
		}
	}
}

// Only member 1 responds, as through a tunnel.
func TestHiddenMembersCountTowardTheQuorum(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		connected, rejoining []uint64
		isNeeded             bool
	}{
		"all are connected":  {connected: []uint64{2, 3}},
		"one is down":        {connected: []uint64{2}, isNeeded: true},
		"one is rejoining":   {connected: []uint64{2, 3}, rejoining: []uint64{3}, isNeeded: true},
		"the quorum is lost": {},
	} {
		responses := three()
		setDown(responses, 2, 3)
		s := responses[0].Status
		s.Groups[0].Membership.NewDisks = test.rejoining
		for _, id := range test.connected {
			s.Peers = append(s.Peers, admin.Peer{ID: id, Connected: true})
		}

		if got := overview.IsNeededForQuorum(responses, 1); got != test.isNeeded {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
