package processes_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestUpgradeWithAKilledLeader kills the leader of a cluster that is partly upgraded, under load.
// The election must succeed with each combination of the leader's and the followers' versions.
func TestUpgradeWithAKilledLeader(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name              string
		isLeaderUpgraded  bool
		upgradedFollowers int
	}{
		{"old leader, mixed followers", false, 1},
		{"old leader, new followers", false, 2},
		{"new leader, old followers", true, 0},
		{"new leader, mixed followers", true, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := releasedCluster(t, "")
			victim, survivors := c.Nodes[0], c.Nodes[1:]
			upgraded := survivors[:test.upgradedFollowers:test.upgradedFollowers]
			if test.isLeaderUpgraded {
				upgraded = append(upgraded, victim)
			}
			for _, n := range upgraded {
				stop(t, c, n)
				n.Program = proctest.Self(t)
				c.Start(n)
				c.Ready()
			}
			l := startLoad(4, c.Nodes)
			l.progressed(t, c)
			term := moveLeadership(c, victim)
			c.Kill(victim)

			c.Await("the survivors follow one new leader", func() bool {
				a, isUpA := survivors[0].Status()
				b, isUpB := survivors[1].Status()
				if !isUpA || !isUpB || a.Term != b.Term || a.Term <= term {
					return false
				}
				if a.Role == "leader" && b.Role == "leader" {
					t.Fatalf("term %d has two leaders", a.Term)
				}
				return a.Leader != 0 && a.Leader == b.Leader
			})
			l.progressed(t, c)
			c.Start(victim)
			c.Ready()
			l.progressed(t, c)
			l.end(t, c.Nodes)
		})
	}
}

// moveLeadership makes a node the leader. It repeats the request, which fails during an election. It returns the term
// in which the node led, because a later status may already show a successor's term.
func moveLeadership(c *proctest.Cluster, to *proctest.Node) (term uint64) {
	c.Await("the leadership transfer", func() bool {
		if status, isUp := to.Status(); isUp && status.Role == "leader" {
			term = status.Term
			return true
		}

		leader := c.Leader()
		if leader == nil || leader == to {
			return false
		}
		body := fmt.Sprintf(`{"group":1,"to":%d}`, to.ID)
		if response, err := http.Post("http://"+leader.Admin+"/v1/transfer", "application/json", strings.NewReader(body)); err == nil {
			_ = response.Body.Close()
		}
		return false
	})
	return term
}
