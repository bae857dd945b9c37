package overview_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
)

// A member that was left out of a second restore may have a higher membership version than the leader.
func TestSecondRestoreOmitsMemberWithNewerMembership(t *testing.T) {
	responses := three()
	leaderless(responses[2:])
	s := responses[2].Status
	own := &s.Groups[0].Membership
	own.Version, own.Voters = 2, slices.Clone(own.Voters)
	s.Self.Incarnation, own.Voters[2].Incarnation = 7, 7
	s.Groups[0].NotReady = "no leader; this node refuses others (1 2)"
	s.Groups[0].NotReadyCode = errcode.RejectsPeers
	list := overview.Next(responses, overview.Rows(responses, 1), 1)
	if len(list) != 1 || list[0].Situation != overview.RestoredAgain {
		t.Errorf("advice = %+v, want only RestoredAgain", list)
	}
}
