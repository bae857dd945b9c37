package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestLeaderWithStalledCommitsIsUnhealthy(t *testing.T) {
	for _, stall := range []float64{5, 0} { // 0: another group has stalled
		responses := three()
		leader := responses[0].Status
		leader.CommitError, leader.Groups[0].CommitStall = "no entry has committed", stall
		c := overview.Of(responses, nil, "")
		if c.Verdict == "" || c.Serving != (stall == 0) || c.Members[0].Error != leader.CommitError || len(c.Advice) != 1 {
			t.Errorf("with a stall of %v s: %+v", stall, c)
		}
	}
}
