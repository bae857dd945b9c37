package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/proctest"
)

var released = flag.String("released", "", "path of a kv binary from an earlier release, for the upgrade tests")

func releasedCluster(t *testing.T) (*proctest.Cluster, *proctest.Operator) {
	t.Helper()
	if *released == "" {
		t.Skip("needs a build of a release: see .ci/run")
	}
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	for _, n := range c.Nodes {
		n.Program = *released
	}
	return c, proctest.NewOperator(t, "../../cmd/connect")
}

// releaseHasDatabases reports whether the -released binary has separate databases, as releases 0.3 and later do.
func releaseHasDatabases(t *testing.T) bool { return releaseContains(t, "partdb") }

// releaseContains reports whether the -released binary contains text.
func releaseContains(t *testing.T, text string) bool {
	t.Helper()
	program, err := os.ReadFile(*released)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(program, []byte(text))
}

// clusterWithoutDatabases is like releasedCluster, but skips the test if the earlier release has separate databases.
func clusterWithoutDatabases(t *testing.T) (*proctest.Cluster, *proctest.Operator) {
	t.Helper()
	c, o := releasedCluster(t)
	if releaseHasDatabases(t) {
		t.Skip("this release has databases: see TestUpgradeKeepsDatabases")
	}
	return c, o
}

func setProgram(c *proctest.Cluster, n *proctest.Node, program string) {
	if n.Program, n.Config = program, ""; program != *released {
		n.Config = c.WithFastRejoin()
	}
}

// restartWith performs a rolling restart of nodes with the given binary.
func restartWith(t *testing.T, c *proctest.Cluster, program string, nodes ...*proctest.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		c.Wait(n)
		setProgram(c, n, program)
		c.Start(n)
		c.Ready()
	}
}

// checkKeyPerDatabase reads key k after each SELECT, on all nodes.
func checkKeyPerDatabase(t *testing.T, c *proctest.Cluster, want map[int]string) {
	t.Helper()
	for _, n := range c.Nodes {
		for number, value := range want {
			afterSelect(t, n, number, "exists k") // waits for a group that has no leader yet
			dialNode(t, n).exchange(fmt.Sprintf("select %d = OK", number), "get k = "+value)
		}
	}
}

// TestUpgradeKeepsDatabases upgrades, downgrades and restores a cluster from an earlier release that has databases. Each SELECT index
// must keep its keys, whether it refers to a database or a group.
func TestUpgradeKeepsDatabases(t *testing.T) {
	c, o := releasedCluster(t)
	if !releaseHasDatabases(t) {
		t.Skip("this release has no databases: see TestUpgradeKeepsSelectSemantics")
	}
	c.StartAll()
	c.Ready()
	afterSelect(t, c.Nodes[0], 15, "set k first")
	o.Run("group create 2 --admin", c.Nodes[0].Admin)
	step := func(n *proctest.Node, value string) {
		t.Helper()
		want := map[int]string{3: "(nil)", 15: `"first"`}
		for number := range 3 {
			afterSelect(t, n, number, fmt.Sprintf("set k %s-%d", value, number))
			want[number] = fmt.Sprintf(`"%s-%d"`, value, number)
		}
		checkKeyPerDatabase(t, c, want)
	}
	upgradeDowngradeAndRestore(t, c, o, step)
}

// TestUpgradeKeepsSelectSemantics takes a cluster through an upgrade, a downgrade and a restore. The meaning of SELECT must never change.
func TestUpgradeKeepsSelectSemantics(t *testing.T) {
	c, o := clusterWithoutDatabases(t)
	c.StartAll()
	c.Ready()
	o.Run("group create 2 --admin", c.Nodes[0].Admin)
	afterSelect(t, c.Nodes[0], 2, "set k group")
	// The first group has had no write so far.
	upgradeDowngradeAndRestore(t, c, o, func(n *proctest.Node, value string) {
		t.Helper()
		afterSelect(t, n, 1, "set k "+value)
		checkKeyPerDatabase(t, c, map[int]string{0: `"` + value + `"`, 1: `"` + value + `"`, 2: `"group"`})
		dialNode(t, n).exchange("select 3 = (error) NOGROUP")
		if value == "up0" || value == "up1" { // a member still runs the earlier release
			dialNode(t, n).exchange("partdb 0 = (error) UPGRADING")
		}
	})
}

// upgradeDowngradeAndRestore upgrades the nodes one after the other, downgrades them, and restores a backup of the upgraded cluster.
// After each change it calls step with the node and a name of the change: up0 to up2, down0 to down2, and restored.
func upgradeDowngradeAndRestore(t *testing.T, c *proctest.Cluster, o *proctest.Operator, step func(*proctest.Node, string)) {
	for i, n := range c.Nodes {
		restartWith(t, c, proctest.Self(t), n)
		o.Run("status --wait --config", c.Config) // mixed versions are not a conflict
		step(n, fmt.Sprint("up", i))
	}
	for i, n := range c.Nodes {
		if i == 1 { // this node restarts from a snapshot, whereas the first node replays its log
			o.Run("snapshot", fmt.Sprint(n.ID), "--admin", n.Admin)
		}
		restartWith(t, c, *released, n)
		step(n, fmt.Sprint("down", i))
	}
	restartWith(t, c, proctest.Self(t), c.Nodes...)
	backup := filepath.Join(t.TempDir(), "backup")
	o.Run("backup --output", backup, "--admin", c.Nodes[0].Admin)
	for _, n := range c.Nodes {
		c.Kill(n)
		c.Wipe(n)
	}
	c.Restore(o, backup)
	c.StartAll()
	c.Ready()
	step(c.Nodes[0], "restored")
}

// TestUpgradeAndPartDB runs PARTDB on a cluster that an earlier release bootstrapped, while clients are connected.
func TestUpgradeAndPartDB(t *testing.T) {
	c, o := clusterWithoutDatabases(t)
	c.StartAll()
	c.Ready()
	first, second, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	afterSelect(t, first, 0, "set k old")
	restartWith(t, c, proctest.Self(t), first)
	queued := dialNode(t, first).exchange("select 1 = OK", "multi = OK", "set queued x = QUEUED") // encoded while older nodes run
	restartWith(t, c, proctest.Self(t), second, third)
	o.Run("group create 2 --admin", first.Admin)
	afterSelect(t, first, 2, "set k group")
	wipeAndRejoin := func() {
		c.LoseDirectory(third)
		c.Start(third)
		c.AwaitRejoin(third, 2)
		c.Ready()
	}
	wipeAndRejoin()
	checkKeyPerDatabase(t, c, map[int]string{0: `"old"`, 1: `"old"`})

	dialNode(t, first).exchange("partdb 0 = OK the databases are now separate: the keys are in database 0, and database 1 is empty. " +
		"These numbers select groups: 2")
	queued.exchange("exec = [OK]", "exists queued k = (integer) 1", "select 0 = OK", "exists queued = (integer) 0")
	separated := map[int]string{0: `"old"`, 1: "(nil)", 2: `"group"`, 15: "(nil)"}
	checkKeyPerDatabase(t, c, separated)
	wipeAndRejoin()
	checkKeyPerDatabase(t, c, separated)

	// The old release stops the group when it replays the log, and fails to start from the snapshots.
	c.Kill(first)
	setProgram(c, first, *released)
	c.Start(first)
	first.AwaitNotReady("databases.part")
	c.Kill(first)
	for range 2 {
		setProgram(c, first, proctest.Self(t))
		c.Start(first)
		c.Ready()
		afterSelect(t, first, 5, "incr n", "get n")
		o.Run("snapshot", fmt.Sprint(first.ID), "--admin", first.Admin)
		c.Kill(first)
	}
	setProgram(c, first, *released)
	c.Start(first)
	if code := c.Wait(first); code != 1 {
		t.Errorf("the old release exited with code %d, want 1", code)
	}
	setProgram(c, first, proctest.Self(t))
	c.StartAll()
	c.Ready()
	checkKeyPerDatabase(t, c, separated)
}

// TestUpgradeOfAMixedBootstrap starts empty nodes with old and new binaries. Releases up to 0.3 cannot agree on a UUID, so the
// cluster bootstraps only once all nodes restart with the new binary. With later releases, the restart may interrupt the bootstrap.
func TestUpgradeOfAMixedBootstrap(t *testing.T) {
	c, _ := releasedCluster(t)
	c.Nodes[0].Program, c.Nodes[1].Program = proctest.Self(t), proctest.Self(t)
	c.StartAll()
	for _, n := range c.Nodes[:2] {
		c.Await("the node has contacted the older node", func() bool {
			return slices.ContainsFunc(n.Report().Peers, func(p admin.Peer) bool {
				return p.ID == 3 && (p.Connected || strings.Contains(p.LastError, "rejected by node"))
			})
		})
	}
	for _, n := range c.Nodes {
		c.Kill(n)
		setProgram(c, n, proctest.Self(t))
	}
	c.StartAll()
	c.Ready()
	afterSelect(t, c.Nodes[0], 1, "set k one")
	checkKeyPerDatabase(t, c, map[int]string{0: "(nil)", 1: `"one"`})
}

// TestUpgradeRestoresPreUpgradeBackup restores a backup taken before the upgrade. It also checks that a backup of the upgraded
// cluster may overwrite such a backup.
func TestUpgradeRestoresPreUpgradeBackup(t *testing.T) {
	c, o := releasedCluster(t)
	if !releaseContains(t, "/v1/backup") {
		t.Skip("this release has no backups")
	}
	c.StartAll()
	c.Ready()
	afterSelect(t, c.Nodes[0], 0, "set k old")
	kept, overwritten := filepath.Join(t.TempDir(), "kept"), filepath.Join(t.TempDir(), "overwritten")
	o.Run("backup --output", kept, "--config", c.Config)
	o.Run("backup --output", overwritten, "--config", c.Config)
	restartWith(t, c, proctest.Self(t), c.Nodes...)
	o.Run("backup --output", overwritten, "--config", c.Config)
	for _, n := range c.Nodes {
		c.Wipe(n)
	}
	c.Restore(o, kept)
	c.StartAll()
	c.Ready()
	checkKeyPerDatabase(t, c, map[int]string{0: `"old"`})
}

// TestUpgradeWhileAnOlderMemberIsDown checks that databases are not separated until every member has announced support, even in a
// cluster without writes.
func TestUpgradeWhileAnOlderMemberIsDown(t *testing.T) {
	c, _ := clusterWithoutDatabases(t)
	c.StartAll()
	c.Ready()
	for _, n := range c.Nodes {
		afterSelect(t, n, 0, "get k")
	}
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	for _, n := range c.Nodes[:2] {
		setProgram(c, n, proctest.Self(t))
		c.Start(n)
	}
	afterSelect(t, c.Nodes[0], 1, "set k one")
	dialNode(t, c.Nodes[0]).exchange("partdb 0 = (error) UPGRADING")
	c.Start(c.Nodes[2])
	c.Ready()
	checkKeyPerDatabase(t, c, map[int]string{0: `"one"`, 1: `"one"`})
}
