package overview_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// Member 1 leads the only shard, which is on members 1 to 3. The last member leads group 1.
func TestToleranceWithAStalledLink(t *testing.T) {
	for _, test := range []struct {
		name           string
		size, from, to uint64
		isSharded      bool
		want           string
	}{
		{"in group 1", 3, 3, 2, false, "spare 0, needed [1 3]"},
		{"in a shard", 7, 1, 3, true, "spare 0, needed [1 2]"},
		{"from outside the shard", 7, 7, 3, true, "spare 1, needed []"},
	} {
		responses := shardedResponses(test.size)
		if !test.isSharded {
			for _, a := range responses {
				a.Status.Sharding = nil
			}
		}
		leader := responses[test.from-1].Status
		leader.Summary.Leading, leader.Peers = 1, []admin.Peer{{ID: test.to, Stalled: true}}

		needed := slices.DeleteFunc([]uint64{1, 2, 3}, func(id uint64) bool { return !overview.IsNeededForQuorum(responses, id) })
		if got := fmt.Sprintf("spare %d, needed %v", overview.Of(responses, nil, "").FailureTolerance, needed); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
		if err := overview.Verdict(overview.IgnoreDegraded(overview.Rows(responses, 1))); err != nil {
			t.Errorf("%s: the verdict of --wait is %v, want nil", test.name, err)
		}
	}
}

func TestStepDownFailsOnlyPlainStatus(t *testing.T) {
	responses := shardedResponses(3)
	responses[1].Status.SteppedDown = true

	rows := overview.Rows(responses, 1)
	if plain, wait := overview.Verdict(rows), overview.Verdict(overview.IgnoreDegraded(rows)); plain == nil || wait != nil {
		t.Errorf("the verdict is %v, and %v with --wait; want an error and nil", plain, wait)
	}
}

func TestStalledLinkToTheLeaderFailsOnlyPlainStatus(t *testing.T) {
	responses := shardedResponses(3)
	responses[0].Status.Summary.Leading = 1
	follower := responses[1].Status
	follower.Summary.Leading, follower.Peers = 0, []admin.Peer{{ID: 1, Stalled: true}}

	rows := overview.Rows(responses, 1)
	if plain, wait := overview.Verdict(rows), overview.Verdict(overview.IgnoreDegraded(rows)); plain == nil || wait != nil {
		t.Errorf("the verdict is %v, and %v with --wait; want an error and nil", plain, wait)
	}
}
