package main

import (
	"flag"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

var released = flag.String("released", "", "path of a kv binary of the previous release, for the upgrade tests")

// hold keeps a downgrade possible after all members are upgraded.
const hold = "[upgrade]\nhold = true\n"

func releasedCluster(t *testing.T, config string) (*proctest.Cluster, *proctest.Operator) {
	t.Helper()
	if *released == "" {
		t.Skip("needs a build of a release: see .ci/run")
	}
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, config)
	for _, n := range c.Nodes {
		n.Program = *released
	}
	return c, proctest.NewOperator(t, "../../cmd/connect")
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

// TestUpgradeKeepsDatabases upgrades, downgrades and restores a cluster from the previous
// release. Each SELECT index must keep its keys, whether it refers to a database or a group.
func TestUpgradeKeepsDatabases(t *testing.T) {
	c, o := releasedCluster(t, hold)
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

// TestUpgradeOfAMixedBootstrap bootstraps a cluster from old and new binaries.
func TestUpgradeOfAMixedBootstrap(t *testing.T) {
	c, _ := releasedCluster(t, "")
	c.Nodes[0].Program, c.Nodes[1].Program = proctest.Self(t), proctest.Self(t)
	c.StartAll()
	c.Ready()
	afterSelect(t, c.Nodes[0], 1, "set k one")

	restartWith(t, c, proctest.Self(t), c.Nodes[2])
	checkKeyPerDatabase(t, c, map[int]string{0: "(nil)", 1: `"one"`})
}

// TestUpgradeRestoresPreUpgradeBackup restores a backup taken before the upgrade. It also checks that a backup of the upgraded
// cluster may overwrite such a backup.
func TestUpgradeRestoresPreUpgradeBackup(t *testing.T) {
	c, o := releasedCluster(t, "")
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
