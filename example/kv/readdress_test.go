package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
)

// TestAllAddressesChange starts copies of all directories at new addresses, while the originals serve at the old ones.
func TestAllAddressesChange(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	old := proctest.New(t, proctest.Self(t), 1, "")
	old.StartAll()
	old.Ready()
	for _, n := range old.Add(2) {
		old.Start(n)
	}
	o.Run("member add", old.Nodes[1].Admin, old.Nodes[2].Admin, "--admin", old.Nodes[0].Admin)
	o.Run("group create 2 --admin", old.Nodes[0].Admin)
	awaitDirectories(t, old)
	old.Ready()
	replyOf(t, old.Nodes[0], "INCR writes")

	moved := copyClusterConfig(t, old, func(copied, _ []harness.Member) { copied[1].Join, copied[2].Join = true, true })
	for i, n := range old.Nodes {
		old.Kill(n)
		if err := os.CopyFS(moved.Nodes[i].Dir, os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
	}
	old.StartAll()
	moved.StartAll()
	for _, c := range []*proctest.Cluster{moved, old} {
		c.Ready()
		c.Await("all groups use the addresses in the cluster file", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *proctest.Node) bool { return !reportsAddresses(n, c.Nodes) })
		})
		if reply := replyOf(t, c.Nodes[1], "INCR writes"); reply != ":2" {
			t.Errorf("INCR = %s, want :2", reply)
		}
		output := o.Run("status --wait --admin", c.Nodes[0].Admin)
		for _, n := range c.Nodes {
			if !strings.Contains(output, n.Admin) {
				t.Errorf("connect status lacks %s:\n%s", n.Admin, output)
			}
		}
	}
}

// reportsAddresses reports whether both groups of a node list every member with its current addresses.
func reportsAddresses(n *proctest.Node, members []*proctest.Node) bool {
	isAt := func(m admin.Member, n *proctest.Node) bool {
		return m.Peer == n.Peer && m.Client == n.Client && m.Admin == n.Admin
	}
	groups := n.Report().Groups
	return len(groups) == 2 && !slices.ContainsFunc(groups, func(g admin.Group) bool {
		return !slices.EqualFunc(g.Membership.Voters, members, isAt)
	})
}
