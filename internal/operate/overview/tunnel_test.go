package overview_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// Only member 4 responds. It follows member 5, and does not store the shard.
func TestUnreachableMembersAreNoOutage(t *testing.T) {
	outage := regexp.MustCompile(`(?i)no quorum|no leader|recover|unavailable|kill`)
	wrongNode := overview.Check(&admin.Status{Self: admin.Member{ID: 1}, Cluster: "other"}, 1, "own")
	for _, err := range []error{errors.New("connection refused"), overview.ErrTimeout, wrongNode} {
		for _, isLearner := range []bool{false, true} {
			responses := shardedResponses(5)
			reached := &responses[3]
			reached.Status.UUID = "uuid"
			for _, i := range []int{0, 1, 2, 4} {
				responses[i].Status, responses[i].Err = nil, err
				reached.Status.Peers = append(reached.Status.Peers, admin.Peer{ID: responses[i].Member.ID, Connected: true})
			}
			if m := &reached.Group(1).Membership; isLearner {
				m.Voters, m.Learners = append(m.Voters[:3], m.Voters[4]), []admin.Member{reached.Member}
				reached.Group(1).NotReady = "catching up"
			}
			report := func() string {
				rows := overview.Rows(responses, 1)
				return fmt.Sprint(overview.Verdict(rows), overview.Next(responses, rows, 1))
			}

			if text := report(); outage.MatchString(text) || !strings.Contains(text, "unreachable from here at 127.0.0.1:7205") {
				t.Errorf("%v, learner %t: got %s", err, isLearner, text)
			}
			reached.Group(1).Leader = 0
			if text := report(); !strings.Contains(text, "No quorum") {
				t.Errorf("%v, learner %t, without a leader: got %s", err, isLearner, text)
			}
		}
	}
}

// Only member 2 responds. Its replica of the shard is catching up, and member 4 is a learner.
func TestConnectedMembersAreNotDown(t *testing.T) {
	responses := shardedResponses(5)
	reached := responses[1].Status
	for _, i := range []int{0, 2, 3, 4} {
		stopMember(&responses[i])
		reached.Peers = append(reached.Peers, admin.Peer{ID: responses[i].Member.ID, Connected: true})
	}
	m := &reached.Groups[0].Membership
	m.Voters, m.Learners = append(m.Voters[:3], m.Voters[4]), []admin.Member{responses[3].Member}
	reached.Sharding.Stored[0].Ready = false

	if state := overview.PlacementOf(responses).Shards[0].State; state != overview.ShardUnknown {
		t.Errorf("the shard's state is %q, want unknown", state)
	}
	if advice := fmt.Sprint(overview.Next(responses, overview.Rows(responses, 1), 1)); strings.Contains(advice, "member remove") {
		t.Errorf("got the advice %s", advice)
	}
}
