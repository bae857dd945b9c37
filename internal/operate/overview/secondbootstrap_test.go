package overview_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// register gives a node a membership with these incarnations of members 1 to 3, and its own one among them.
func register(a *overview.Answer, incarnations ...uint64) {
	m := &a.Status.Groups[0].Membership
	m.Voters = slices.Clone(m.Voters)
	for i, incarnation := range incarnations {
		m.Voters[i].Incarnation = incarnation
	}
	a.Status.Self = m.Voters[a.Member.ID-1]
}

func TestAdviceKeepsTheDataOfAnEarlierBootstrap(t *testing.T) {
	t.Parallel()
	adviceFor := func(incarnationsAtNode3 ...uint64) []overview.Advice {
		answers := three()
		register(&answers[0], 11, 12, 13)
		register(&answers[1], 11, 12, 13)
		register(&answers[2], incarnationsAtNode3...)
		leaderless(answers[2:])
		answers[2].Status.State, answers[2].Status.NotReady = admin.StateRefused, "another data directory"
		return overview.Next(answers, overview.Rows(answers, 1), 1)
	}
	list := adviceFor(21, 22, 23)
	if len(list) != 1 || list[0].Situation != overview.TwoClusters || list[0].Command != "" ||
		!strings.Contains(list[0].Text, "Node 3 and members 1") || strings.Contains(list[0].Text, "empty") {
		t.Errorf("a directory of another bootstrap: %+v", list)
	}
	if list := adviceFor(11, 22, 23); len(list) == 0 || list[0].Situation == overview.TwoClusters {
		t.Errorf("a replaced directory of the same cluster: %+v", list)
	}
}
