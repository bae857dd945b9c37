package overview_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// differ has a member report that it differs from others.
func differ(answers []overview.Response, id int, from ...uint64) {
	s := answers[id-1].Status
	s.Differing, s.Groups[0].Differs = []uint64{1}, "it differs"
	for _, other := range from {
		s.Groups[0].Differences = append(s.Groups[0].Differences, admin.Difference{Member: other, Index: 7,
			What: `the answer to "book" at index 7`, Found: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)})
	}
}

func TestMembersThatDiffer(t *testing.T) {
	for name, test := range map[string]struct {
		change          func([]overview.Response)
		sick            string
		verdict, advice string
		onlyDiffer      bool
	}{
		"the leader differs": {func(a []overview.Response) { differ(a, 1, 2, 3); differ(a, 2, 1) },
			`1: diverged from members 2 3 in the answer to "book" at index 7; detected at 2026-01-02T03:04:05Z`,
			"the cluster is available, but member 1 has diverged from the majority", "Member 1 has diverged from the majority", true},
		"different binaries": {func(a []overview.Response) {
			differ(a, 1, 3)
			differ(a, 3, 1, 2) // an earlier release, which does not report binaries
			a[0].Status.Groups[0].Differences[0].OtherBinary = true
		}, "1: diverged from member 3", "the cluster is available, but members 1 2 3 have diverged", "Stop the rollout and roll back", true},
		"all differ": {func(a []overview.Response) { differ(a, 1, 2, 3); differ(a, 2, 1, 3) },
			"3: diverged from members 1 2", "the cluster is available, but members 1 2 3 have diverged", "the faulty member cannot be identified", true},
		"the third is not compared": {func(a []overview.Response) { differ(a, 3, 1) },
			"1: diverged from member 3", "the cluster is available, but members 1 3 have diverged", "the faulty member cannot be identified", true},
		"the one that differs was stopped": {func(a []overview.Response) { differ(a, 1, 3); differ(a, 2, 3); silence(a, 3) },
			"3: connection refused", "the cluster is available, but 1 of 3 members are not healthy", "Member 3 is unreachable", false},
		"an earlier release": {func(a []overview.Response) { differ(a, 1) },
			"1: it differs", "the cluster is available, but member 1 has diverged from another member", "Nodes that differ", true},
		"another group": {func(a []overview.Response) { a[1].Status.Differing, a[2].Status.Differing = []uint64{8}, []uint64{8} },
			"2: diverged from another member in group 8", "the cluster is available, but members 2 3 have diverged", "connect status --group 8", true},
	} {
		answers := three()
		test.change(answers)
		c, rows, sick := overview.Of(answers, nil, ""), overview.Rows(answers, 1), ""
		for _, r := range rows {
			if !r.Healthy {
				sick += fmt.Sprintf("%d: %s\n", r.ID, r.Error)
			}
		}
		if !strings.Contains(sick, test.sick) || c.Verdict != test.verdict || !c.Serving || overview.OnlyDiverged(rows) != test.onlyDiffer {
			t.Errorf("%s: %q, serves: %v, only differ: %v\n%s", name, c.Verdict, c.Serving, overview.OnlyDiverged(rows), sick)
		}
		if len(c.Advice) != 1 || !strings.Contains(c.Advice[0].Text+c.Advice[0].Command, test.advice) {
			t.Errorf("%s: advice %+v, want %q", name, c.Advice, test.advice)
		}
		if test.onlyDiffer && c.FailureTolerance != 1 {
			t.Errorf("%s: %d members may fail, want 1: those that differ still vote", name, c.FailureTolerance)
		}
	}
}
