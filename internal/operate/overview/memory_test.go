package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// addGroup adds group 20, whose voters are all members.
func addGroup(responses []overview.Response) {
	for _, a := range responses {
		g := a.Status.Groups[0]
		g.Group, g.Membership.Group = 20, 20
		a.Status.Groups, a.Status.Summary.Groups = append(a.Status.Groups, g), 2
	}
}

func TestFullMemberIsStoppedOnlyIfEveryQuorumRemains(t *testing.T) {
	for name, test := range map[string]struct {
		change func(a []overview.Response)
		want   bool
	}{
		"the others are healthy": {func([]overview.Response) {}, true},
		"another one is full":    {func(a []overview.Response) { a[1].Status.Memory.Full = true }, false},
		"another one is nearly full": {func(a []overview.Response) {
			a[1].Status.Memory = admin.Memory{LiveBytes: 690, LimitBytes: 1000}
		}, false},
		"its heap has gaps, like the others": {func(a []overview.Response) {
			a[2].Status.Memory.Cause = "gaps in the heap take about 85 MiB"
		}, false},
		"another one is down":       {func(a []overview.Response) { setDown(a, 2) }, false},
		"the quorum is lost":        {func(a []overview.Response) { setDown(a, 1, 2) }, false},
		"a joint configuration":     {func(a []overview.Response) { a[2].Status.Groups[0].Membership.Joint = true }, false},
		"another group is healthy":  {addGroup, true},
		"another group is not seen": {func(a []overview.Response) { a[2].Status.Summary.Groups = 2 }, false},
		"another group needs it": {func(a []overview.Response) {
			addGroup(a)
			m := &a[2].Status.Groups[1].Membership
			m.Voters, m.Learners = m.Voters[1:], m.Voters[:1]
		}, false},
		"another group is not ready on a voter": {func(a []overview.Response) {
			addGroup(a)
			a[1].Status.Summary.NotReady = 1
		}, false},
	} {
		responses := three()
		responses[2].Status.Memory.Full = true
		test.change(responses)

		got := false
		for _, a := range overview.Next(responses, overview.Rows(responses, 1), 1) {
			got = got || strings.Contains(a.Text, "stop member 3")
		}
		if got != test.want {
			t.Errorf("%s: advises stopping member 3 = %v, want %v", name, got, test.want)
		}
	}
}

// A replay would create the gaps again, and the members that are not full yet have them too.
func TestGapsNeedSnapshotsOnAllMembersAndNoHigherLimit(t *testing.T) {
	responses := three()
	responses[2].Status.Memory = admin.Memory{Full: true, Cause: "gaps in the heap take about 85 MiB"}

	advice := overview.Next(responses, overview.Rows(responses, 1), 1)
	if len(advice) != 1 || !strings.HasPrefix(advice[0].Command, "connect snapshot 1 2 3") ||
		strings.Contains(advice[0].Text, "raise the limit") {
		t.Errorf("got %+v, want only a snapshot on every member", advice)
	}
}
