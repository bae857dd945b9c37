package processes_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// damagedCluster runs three nodes over small segments and acknowledges increments until the log of
// every node has several segments.
func damagedCluster(t *testing.T) (c *proctest.Cluster, k *count) {
	t.Helper()
	c = proctest.New(t, proctest.Self(t), 3,
		proctest.FastRejoin+"[log]\nsegment = \"64KiB\"\n[limits]\nentry = \"16KiB\"\ncommand = \"16KiB\"\n")
	c.StartAll()
	c.Ready()
	var done, tried atomic.Int64
	// A node that lags writes more entries at a time, and fills fewer segments with them.
	for slices.ContainsFunc(c.Nodes, func(n *proctest.Node) bool { return len(segments(t, n)) < 4 }) {
		var clients sync.WaitGroup
		for _, n := range c.Nodes {
			clients.Go(func() { increment(n.Client, &done, &tried) })
		}
		clients.Wait()
		if tried.Load() > 100_000 {
			t.Fatal("the log does not grow")
		}
	}
	// The outcome of some is unknown if the leader has changed meanwhile.
	k = &count{done.Load(), tried.Load()}
	k.check(t, agree(t, c))
	return c, k
}

// segments returns the files of a node's log that hold frames, the oldest first.
func segments(t *testing.T, n *proctest.Node) (files []string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if used(t, name) > 0 {
			files = append(files, name)
		}
	}
	return files
}

// used returns how far a segment is written: segments are filled with zeros ahead of use.
func used(t *testing.T, file string) int {
	t.Helper()
	b, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return 0 // removed meanwhile
	}
	if err != nil {
		t.Fatal(err)
	}
	return len(bytes.TrimRight(b, "\x00"))
}

// flip flips one bit of a command in the middle of what a segment holds.
func flip(t *testing.T, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	middle := len(bytes.TrimRight(b, "\x00")) / 2
	offset := bytes.Index(b[middle:], []byte("incr"))
	if offset < 0 {
		t.Fatalf("no command behind offset %d of %s", middle, file)
	}
	b[middle+offset] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// wholeAgain starts the stopped nodes and checks that they vote and serve with nothing lost, that the damaged ones log some words, and
// that the cluster still takes commands.
func wholeAgain(t *testing.T, c *proctest.Cluster, k *count, words string, damaged ...*proctest.Node) {
	t.Helper()
	c.StartAll()
	c.AwaitVoters()
	k.check(t, agree(t, c))
	for _, n := range c.Nodes {
		k.add(t, n, 1)
	}
	for _, n := range damaged {
		awaitLog(t, n, words)
	}
	// The repair is durable: a second start finds a whole log.
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	c.StartAll()
	c.Ready()
	k.check(t, agree(t, c))
}

// awaitLog waits until a node has logged some words. A goroutine of its own writes the lines, some time after the event.
func awaitLog(t *testing.T, n *proctest.Node, words string) {
	t.Helper()
	n.Await(fmt.Sprintf("node %d logs %q", n.ID, words), func() bool { return says(t, n, words) })
}

func says(t *testing.T, n *proctest.Node, words string) bool {
	t.Helper()
	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(log, []byte(words))
}

// hasEndedLog reports whether a node has put a log aside.
func hasEndedLog(t *testing.T, n *proctest.Node) bool {
	t.Helper()
	_, err := os.Stat(filepath.Join(n.Dir, "wal.ended"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return err == nil
}

func TestFlippedBitIsMendedFromPeers(t *testing.T) {
	t.Parallel()
	c, k := damagedCluster(t)
	n := c.Nodes[1]
	c.Kill(n)
	file := segments(t, n)[1]
	flip(t, file)
	wholeAgain(t, c, k, "log repaired", n)
	if hasEndedLog(t, n) {
		t.Error("the node has given up a log that its peers could repair")
	}
}

func TestMissingSegmentIsFetchedFromPeers(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c, k := damagedCluster(t)
	n := c.Nodes[1]
	if leader := c.Leader(); leader != nil {
		n = leader // the hardest case: the others must not count on it
	}
	c.Kill(n)
	files := segments(t, n)
	if err := os.Remove(files[len(files)-1]); err != nil {
		t.Fatal(err)
	}
	wholeAgain(t, c, k, "new log created", n)
}

func TestTwoNodesDamagedInDifferentPlaces(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c, k := damagedCluster(t)
	for i, n := range c.Nodes {
		c.Kill(n)
		if i < 2 {
			file := segments(t, n)[i+1]
			flip(t, file)
		}
	}
	wholeAgain(t, c, k, "log repaired", c.Nodes[:2]...)
}

// A single node has no other one to ask: it refuses, and says what is damaged.
func TestSingleNodeRefusesADamagedLog(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 1, "")
	c.StartAll()
	c.Ready()
	var k count
	for range 100 {
		k.add(t, c.Nodes[0], 1)
	}
	c.Kill(c.Nodes[0])
	file := segments(t, c.Nodes[0])[0]
	flip(t, file)
	mustSay(t, refusal(t, c, c.Nodes[0], 1), "corruption", filepath.Base(file), "offset", "group 1",
		"lost entries", "docs/incidents.md")
}
