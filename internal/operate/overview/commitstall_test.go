package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestLeaderWithStalledCommitsIsUnhealthy(t *testing.T) {
	for _, stall := range []float64{5, 0} { // 0: another group has stalled
		responses := three()
		leader := responses[0].Status
		leader.CommitError, leader.Groups[0].CommitStall = "no entry has committed", stall
		c := overview.Of(responses, nil, "")
		if c.Verdict == "" || c.Serving != (stall == 0) || c.Members[0].Error != leader.CommitError || len(c.Advice) != 1 {
			t.Errorf("commit stall of %v s: unexpected overview %+v", stall, c)
		}
	}
}

func TestFollowerThatReceivesNoEntriesIsUnhealthy(t *testing.T) {
	responses := three()
	leader, follower := responses[0].Status, responses[2].Status
	leader.Summary.Leading, leader.Peers = 1, []admin.Peer{{ID: 2}, {ID: 3, Stalled: true}}
	follower.Summary.Leading, follower.Peers = 0, []admin.Peer{{ID: 1, Stalled: true}}
	c := overview.Of(responses, nil, "")
	if c.Verdict == "" || !c.Serving || !c.Members[0].Healthy || !c.Members[1].Healthy || c.Members[2].Healthy {
		t.Errorf("want only member 3 to be unhealthy: %+v", c)
	}
}
