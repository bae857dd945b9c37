package overview_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

// The member that a second restore has left out may know a higher version of the membership than the leader.
func TestRestoredAgainWithoutAMemberThatKnowsMore(t *testing.T) {
	answers := three()
	leaderless(answers[2:])
	s := answers[2].Status
	own := &s.Groups[0].Membership
	own.Version, own.Voters = 2, slices.Clone(own.Voters)
	s.Self.Incarnation, own.Voters[2].Incarnation = 7, 7
	s.Groups[0].NotReady = "no leader; this node refuses others (1 2)"
	list := overview.Next(answers, overview.Rows(answers, 1), 1)
	if len(list) != 1 || list[0].Situation != overview.RestoredAgain {
		t.Errorf("the advice is %+v", list)
	}
}
