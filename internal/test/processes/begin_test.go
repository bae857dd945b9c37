package processes_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// shortLog has the nodes cut snapshots and drop their logs soon.
const shortLog = "[snapshot]\nentries = 20\n[log]\nsegment = \"64KiB\"\n[limits]\nentry = \"16KiB\"\ncommand = \"16KiB\"\n"

// replaced runs a cluster whose file names three first nodes and as many that are to join, puts these in the
// place of the given number of first ones, and returns it with what was counted.
func replaced(t *testing.T, o proctest.Operator, binary string, replacements int) (c *proctest.Cluster, first,
	joined []*proctest.Node, counted *count) {
	t.Helper()
	o.T = t
	c = proctest.New(t, binary, 3, shortLog+proctest.FastRejoin)
	first = slices.Clone(c.Nodes)
	joined = slices.Clone(c.Add(replacements))
	for _, n := range first {
		c.Start(n)
	}
	c.Ready() // although nothing runs yet where others are to join
	c.Await("the cluster knows the directories", func() bool {
		_, said := o.Try("member list --json --admin", first[0].Admin)
		return strings.Count(said, `"incarnation"`) == 3
	})
	counted = new(count)
	grow(t, first[0], counted)
	c.StartAll()
	pairs := []string{"member", "replace"}
	for i, n := range joined {
		pairs = append(pairs, fmt.Sprintf("%d=%s", first[i].ID, n.Admin))
	}
	o.Run(append(pairs, "--admin", joined[0].Admin+","+first[2].Admin)...)
	return c, first, joined, counted
}

// grow has the nodes cut snapshots and drop their logs up to there.
func grow(t *testing.T, n *proctest.Node, counted *count) {
	t.Helper()
	for range 60 {
		counted.add(t, n, 1)
	}
}

// installAnew starts nodes on empty directories.
func installAnew(t *testing.T, c *proctest.Cluster, nodes ...*proctest.Node) {
	t.Helper()
	for _, n := range nodes {
		c.Wipe(n)
		remove(t, n.Log)
	}
	for _, n := range nodes {
		c.Start(n)
	}
}

// beginsNothing starts nodes that were removed on empty directories, and waits until each says that it has to be added. The others
// go on with what they have.
func beginsNothing(t *testing.T, c *proctest.Cluster, nodes, others []*proctest.Node, counted *count) {
	t.Helper()
	installAnew(t, c, nodes...)
	for _, n := range nodes {
		n.AwaitNotReady("connect member add " + n.Admin)
		if s, ok := n.Status(); !ok || s.LastIndex != 0 {
			t.Errorf("node %d has begun a cluster of its own: %+v", n.ID, s)
		}
	}
	counted.add(t, others[0], 1)
}

// First nodes lose everything, or a part of their logs, after others have joined. They begin no cluster beside the
// one that lives, and are mended by it.
func TestFirstNodesAfterOthersHaveJoined(t *testing.T) {
	proctest.Long(t)
	o, binary := proctest.NewOperator(t, "../../../cmd/connect"), proctest.Self(t)
	for name, test := range map[string]func(*testing.T, proctest.Operator, string){
		"all were replaced and are installed anew":     replacedNodesBeginNothing,
		"the last one in the file loses its directory": lastFirstNodeRejoins,
		"the last one in the file has a damaged log":   lastFirstNodeIsMended,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, *o, binary)
		})
	}
}

func replacedNodesBeginNothing(t *testing.T, o proctest.Operator, binary string) {
	c, first, joined, counted := replaced(t, o, binary, 3)
	beginsNothing(t, c, first, joined, counted)
	// Members that start from a snapshot do not know which members were removed before it.
	grow(t, joined[0], counted)
	for _, n := range slices.Concat(first, joined) {
		c.Kill(n)
	}
	for _, n := range joined {
		c.Start(n)
	}
	c.Ready()
	beginsNothing(t, c, first, joined, counted)
}

// Two of three first nodes were replaced and taken out of the file: the last one is the only one there without join.
func lastFirstNodeRejoins(t *testing.T, o proctest.Operator, binary string) {
	c, first, joined, counted := replaced(t, o, binary, 2)
	c.Forget(first[:2]...)
	installAnew(t, c, first[2])
	c.AwaitRejoin(first[2], 1)
	counted.add(t, first[2], 1)
	counted.add(t, joined[0], 1)
}

// As before, but the node has lost only its snapshots and a byte of its log.
func lastFirstNodeIsMended(t *testing.T, o proctest.Operator, binary string) {
	c, first, joined, counted := replaced(t, o, binary, 2)
	last := first[2]
	c.Forget(first[:2]...)
	grow(t, joined[0], counted)
	c.Kill(last)
	if err := os.RemoveAll(filepath.Join(last.Dir, "snap")); err != nil {
		t.Fatal(err)
	}
	flipLate(t, last)
	c.Start(last)
	c.Ready()
	awaitLog(t, last, "log is corrupted, requesting")
	counted.add(t, last, 1)
	counted.add(t, joined[0], 1)
}

// flipLate flips a bit of a late command in each file of the log: one that the log still needs, and others in
// files that are to be used again.
func flipLate(t *testing.T, n *proctest.Node) {
	t.Helper()
	for _, file := range segments(t, n) {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		at := len(b)
		for range 5 {
			at = max(0, bytes.LastIndex(b[:at], []byte("incr")))
		}
		if at == 0 {
			continue
		}
		b[at] ^= 1
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
