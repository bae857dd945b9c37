package overview_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestDowngrade(t *testing.T) {
	level := func(used int) *admin.Formats { return &admin.Formats{Used: used, Supported: 15} }
	held := &admin.Formats{Used: 14, Supported: 15, Hold: true}
	previous := &admin.Formats{Used: 14, Supported: 14}
	const possible = "downgrade: possible to Connect 0.14, "

	for _, test := range []struct {
		first, second *admin.Formats
		want          string
	}{
		{nil, level(0), ""},
		{previous, previous, ""},
		{previous, level(14), possible + "until all members are upgraded (see upgrade.hold)"},
		{level(14), level(0), possible + "unless a member without a report (2) has newer data"},
		{level(6), held, possible + "until connect upgrade finalize"},
		{level(14), held, possible + "until connect upgrade finalize"},
		{nil, level(15), "downgrade: not possible below Connect 0.15, which the data needs"},
	} {
		members := overview.Rows(shardedResponses(3), 1)
		members[0].Formats, members[1].Formats = test.first, test.second
		rows := []overview.Row{
			members[0],
			members[1],
			{ID: 3, Formats: level(15)},
		}
		if got := overview.Downgrade(rows); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestOutdatedMembersAreNoOutage(t *testing.T) {
	for _, outdated := range [][]int{{2}, {1, 2}, {0, 1, 2}} {
		responses := shardedResponses(3)
		for _, i := range outdated {
			responses[i].Status, responses[i].Err = nil, fmt.Errorf("it %w", rollout.ErrOutdated)
		}

		rows := overview.Rows(responses, 1)
		advice := overview.Next(responses, rows, 1)
		if len(advice) != 1 || !strings.Contains(advice[0].Text, "Upgrade an older cluster") {
			t.Errorf("members %v: got the advice %v", outdated, advice)
		}
		if err := overview.Verdict(rows); err == nil || !strings.Contains(err.Error(), "too old") {
			t.Errorf("members %v: got the verdict %v", outdated, err)
		}
	}
}

func TestMemberThatLacksTheFormatIsToldToUpgrade(t *testing.T) {
	responses := shardedResponses(3)
	responses[0].Status.Formats = &admin.Formats{Used: 15, Supported: 15}
	responses[2].Status.Formats = &admin.Formats{Used: 14, Supported: 14}
	responses[2].Status.Stop = &admin.Stop{Group: 1, Reason: "format level 15"}

	advice := fmt.Sprint(overview.Next(responses, overview.Rows(responses, 1), 1))
	if !strings.Contains(advice, "start it with the release of the other members") {
		t.Errorf("got %s", advice)
	}
}
