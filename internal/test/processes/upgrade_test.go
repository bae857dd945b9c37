package processes_test

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
)

var released = flag.String("released", "", "path of a counter binary of the previous release, for the upgrade tests")

// hold keeps a downgrade possible after all members are upgraded.
const hold = "[upgrade]\nhold = true\n"

// releasedCluster starts three nodes with the earlier release's binary, given by -released.
func releasedCluster(t *testing.T, config string) *proctest.Cluster {
	t.Helper()
	if *released == "" {
		t.Skip("needs a build of a release: see .ci/run")
	}
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 200\n"+config)
	for _, n := range c.Nodes {
		n.Program = *released
	}
	c.StartAll()
	c.Ready()
	return c
}

// TestUpgradeAndDowngrade performs a rolling upgrade of a cluster that an earlier release bootstrapped, and then a rolling downgrade. The
// load is continuous, both versions exchange snapshots, and one client keeps its session.
func TestUpgradeAndDowngrade(t *testing.T) {
	t.Parallel()
	c := releasedCluster(t, hold)
	l := startLoad(8, c.Nodes)
	l.progressed(t, c)
	session := openSession(t, c.Nodes)
	for _, program := range []string{proctest.Self(t), *released} {
		for _, n := range c.Nodes {
			stop(t, c, n)
			n.Program = program
			l.progressed(t, c)
			l.attempted.Add(1)
			if _, err := session.Do(t.Context(), client.Command("incr")); err != nil {
				t.Errorf("without node %d: %v", n.ID, err)
			}
			l.acknowledged.Add(1)
			c.Start(n)
			c.Ready()
			l.progressed(t, c)
		}
	}
	l.end(t, c.Nodes)
}

// TestUpgradeWithAnEmptyDisk upgrades a cluster under load while a member has lost its directory.
// The member may rejoin only once it is upgraded, and must do so whichever version the others run.
func TestUpgradeWithAnEmptyDisk(t *testing.T) {
	t.Parallel()
	for emptyIndex, name := range []string{"upgraded first", "upgraded second", "upgraded last"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upgradeWithAnEmptyDisk(t, emptyIndex)
		})
	}
}

// withoutRejoin returns a cluster file with which a node does not rejoin automatically.
func withoutRejoin(t *testing.T, c *proctest.Cluster) string {
	t.Helper()
	text, err := os.ReadFile(c.Config)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(c.Dir, "never.toml")
	if err := os.WriteFile(path, append(text, "[raft]\nreplace_after = \"never\"\n"...), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// upgradeWithAnEmptyDisk upgrades the nodes in order. The node at emptyIndex has lost its directory.
func upgradeWithAnEmptyDisk(t *testing.T, emptyIndex int) {
	c := releasedCluster(t, hold)
	l := startLoad(4, c.Nodes)
	l.progressed(t, c)
	empty := c.Nodes[emptyIndex]
	c.LoseDirectory(empty)
	empty.Config = withoutRejoin(t, c)
	c.Start(empty)
	empty.AwaitNotReady("member replace")
	l.progressed(t, c)
	quick := c.WithFastRejoin()
	for _, n := range c.Nodes {
		stop(t, c, n)
		n.Program, n.Config = proctest.Self(t), quick
		c.Start(n)
		c.AwaitRejoin(n, 1)
		l.progressed(t, c)
	}
	c.AwaitVoters()
	// Downgrade the other nodes. While one is down, every write needs the rejoined member for its quorum.
	for _, n := range without(c.Nodes, empty) {
		stop(t, c, n)
		l.progressed(t, c)
		n.Program, n.Config = *released, ""
		c.Start(n)
		c.AwaitVoters()
	}
	l.end(t, c.Nodes)
}
