package node_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// Member 2 is behind in apply, and member 3 is removed together with the leader.
func TestRemovedLeaderChoosesARemainingVoterWithoutBacklog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, groups := startSlowGroup(t, 0, 1, 0, 0)
		allApplied(t, proposeAsync(groups[1], 100, tick.String()))
		time.Sleep(20 * tick)

		g := groups[4]
		term := g.Status().Term
		if _, err := g.ChangeMembership(background(t), node.Change{Remove: []uint64{1, 3}}, nil); err != nil {
			t.Fatal(err)
		}
		if s := g.Status(); s.Leader != 4 || s.Term != term+1 {
			t.Errorf("member %d leads after %d elections, want member 4 after one", s.Leader, s.Term-term)
		}
	})
}
