package situations

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// Group 20 has the voters 1 and 3, and member 3 is down. Group 1 could add a voter, but its quorum would then need that node.
func TestGroupWithoutQuorumPreventsPromotionInOthers(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{hasTable: true})
	d.connect("group create 20")
	d.connect("member remove 2 --group 20 --force")
	fourth := d.Add(1)[0]
	d.enableBug(fourth, usesTable)
	d.Start(fourth)
	kill(3)(d)

	for _, change := range []string{"replace 1=", "add "} {
		if code := d.try("connect member " + change + fourth.Admin + " --timeout 5s" + d.flags); code != 1 {
			t.Errorf("member %s: exit code %d, want 1:\n%s", change, code, d.shown)
		}
		if d.connect("member list"); strings.Contains(d.shown, fourth.Admin) {
			t.Fatalf("member %s has changed group 1:\n%s", change, d.shown)
		}
	}
}

// The command asks member 3 first, which responds but has no leader.
func TestChangeIgnoresAMemberThatIsCutOff(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{})
	fourth := d.Add(1)[0]
	d.Start(fourth)
	cutOff(d)

	d.mustRun("connect member add " + fourth.Admin + " --learner --admin " + d.Nodes[2].Admin)
}
