package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/wal"
)

const readyMessage = "Ctrl-C to stop the cluster"

// TestDevReloadsAfterEdits makes a series of faulty edits, and checks that the data survives all of them.
func TestDevReloadsAfterEdits(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	f := newDevFolder(t, 3, 0)
	source, nodes := f.writeService(), f.members("cluster.toml")
	edit := func(pairs ...string) { f.write("main.go", strings.NewReplacer(pairs...).Replace(source)) }
	dev := f.dev()
	dev.await(readyMessage)
	f.call(nodes[0], "push", "1")

	edit(`"job"`, "job")
	if output := dev.await("failed to build", "undefined: job", "the nodes keep"); strings.Contains(output, "started as process") {
		t.Errorf("a failed build has restarted a node:\n%s", output)
	}

	edit("func main() {", `func main() { panic("at the start")`+"\n")
	output := dev.await("node 1 failed with the new binary", "panic: at the start", "rolled back to the previous binary")
	if strings.Contains(output, "node 2 started") || strings.Contains(output, "--fresh") {
		t.Errorf("want no restart of node 2, and no suggestion of --fresh:\n%s", output)
	}

	edit(`"push"`, `"add"`) // renames a command that is already in the log
	dev.await("node 1 failed with the new binary", "--fresh", "rolled back to the previous binary")
	f.connect(cli.ExitOK, "", "status", "--wait")

	f.call(nodes[1], "take", "")
	dev.await("has stopped", `command "take"`, "main.go:18", "[99]", "fix the program and save it")
	edit("s.Jobs[99]", `"mended"`)
	dev.await("all nodes are running the new binary", "the cluster is healthy again")

	edit("s.Jobs[99]", `"mended"`, "(int, error) { return len(s.Jobs)", "(int, error) { s.Jobs = s.Jobs[:]; return -len(s.Jobs)")
	dev.await("node 1 started as", "node 2 started as", "node 3 started as", "all nodes are running the new binary")
	f.connect(cli.ExitOK, "", "status", "--wait")
	for _, m := range nodes {
		f.call(m, "size", "-1")
	}
	dev.seen = 0 // the warning comes at any time after the build
	dev.await("warning: main.go:21: a read changes the state")
}

// TestDevMovesToFreePorts runs two services with the same ports and cluster ID. The second one to start must move to free ports.
func TestDevMovesToFreePorts(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	program := proctest.Build(t, "./testdata/devservice")
	f, other := newDevFolder(t, 2, 1), &devFolder{T: t, dir: t.TempDir()}
	file, nodes := f.read("cluster.toml"), f.members("cluster.toml")
	other.write("cluster.toml", file)

	dev := f.dev(program)
	if output := dev.await(readyMessage); strings.Contains(output, "  node 3: ") {
		t.Errorf("node 3 is listed before it is a member:\n%s", output)
	}
	f.connect(cli.ExitOK, "", "member", "add", nodes[2].Admin) // the cluster stores this member's address
	dev.await("  node 3: redis-cli")
	f.connect(cli.ExitOK, "", "status", "--wait")
	f.call(nodes[0], "push", "1")
	f.connect(cli.ExitFailed, "another connect dev is running", "dev", "--fresh", program)
	dev.stop()

	first := other.dev(program)
	first.await(readyMessage)
	dev = f.dev(program)
	dev.await("is in use", readyMessage)
	moved := f.members(clusterfile.MovedFile)
	for _, args := range [][]string{{"status", "--wait"}, {"member", "list"}, {"member", "list", "--config", "./cluster.toml"}} {
		out := f.connect(cli.ExitOK, moved[2].Admin, args...)
		if slices.ContainsFunc(nodes, func(m config.Member) bool {
			return strings.Contains(out, m.Admin) || strings.Contains(out, m.Client) // the redirect address
		}) {
			t.Errorf("%v printed an address of the other service:\n%s", args, out)
		}
	}
	f.call(moved[2], "push", "2")
	other.call(nodes[0], "size", "0")
	dev.stop()
	f.connect(cli.ExitOK, nodes[0].Admin, "member", "list") // the cluster file's original ports apply again
	first.stop()

	f.dev(program).await(readyMessage)
	f.connect(cli.ExitOK, nodes[2].Admin, "status", "--wait")
	f.call(nodes[2], "size", "2")
	if f.read("cluster.toml") != file {
		t.Error("the cluster file was changed")
	}
}

// TestDevContinuesWithoutFailedNode locks one node's data. It also checks that --fresh removes the data of all nodes and nothing else.
func TestDevContinuesWithoutFailedNode(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	program := proctest.Build(t, "./testdata/devservice")
	f := newDevFolder(t, 3, 0)
	nodes := f.members("cluster.toml")
	dev := f.dev("--watch=false", program)
	dev.await(readyMessage)
	f.call(nodes[0], "push", "1")
	dev.stop()

	lock, err := wal.Lock(vfs.OS{}, filepath.Join(f.dir, clusterfile.DevDir+"/1", "wal")) // like a manually started node
	if err != nil {
		t.Fatal(err)
	}
	const findProcesses = "lsof .connect/*/wal/lock"
	out := f.connect(cli.ExitFailed, "other processes are using the data of nodes 1", "dev", "--fresh", program)
	if !strings.Contains(out, findProcesses) {
		t.Errorf("the error does not say how to find the processes:\n%s", out)
	}
	dev = f.dev("--watch=false", program)
	dev.await("other processes are using the data of nodes 1", findProcesses)
	dev.await("node 1 failed to start", findProcesses, "keeps trying")
	dev.seen = 0
	dev.await(readyMessage)
	f.call(nodes[1], "size", "1")
	dev.stop()
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}

	others := []string{clusterfile.DevDir + "/notes", clusterfile.DevDir + "/2026/notes", "data/1/wal/lock"}
	for _, name := range append(others, clusterfile.DevDir+"/9.log", clusterfile.DevDir+"/9/wal/lock") { // 9 is a former member
		f.write(name, "")
	}
	f.dev("--fresh", program).await(readyMessage)
	f.call(nodes[0], "size", "0")
	for _, name := range others {
		f.read(name)
	}
	if _, err := os.Stat(filepath.Join(f.dir, clusterfile.DevDir+"/9")); err == nil {
		t.Error("the data of a former member is still there")
	}
}
