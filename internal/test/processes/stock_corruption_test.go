package processes_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// smallBudget is a configuration that makes nodes truncate their logs early.
const smallBudget = "[snapshot]\nentries = 50\n[log]\nsegment = \"64KiB\"\n[limits]\nentry = \"16KiB\"\ncommand = \"16KiB\"\n"

// fillStock writes until every running node has truncated more than 100 log entries, and returns the item counts.
func fillStock(t *testing.T, c *proctest.Cluster) map[string]int64 {
	t.Helper()
	var running []*proctest.Node
	for _, n := range c.Nodes {
		if n.Running() {
			running = append(running, n)
		}
	}
	firstIndex := map[uint64]uint64{}
	for _, n := range running {
		s, _ := n.Status()
		firstIndex[n.ID] = s.FirstIndex
	}
	b := startBuyers(t, 4, running)
	for _, n := range running {
		c.Await(fmt.Sprintf("node %d truncates its log", n.ID), func() bool {
			s, ok := n.Status()
			return ok && s.FirstIndex > firstIndex[n.ID]+100
		})
	}
	return b.stop()
}

func statePath(n *proctest.Node) string { return filepath.Join(n.Dir, "state", "1") }

// hasLogged reports whether a node's log contains text.
func hasLogged(t *testing.T, n *proctest.Node, text string) bool {
	t.Helper()
	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(log, []byte(text))
}

// stateFaults returns functions that corrupt, delete or roll back the state of a stopped node.
func stateFaults(older string) map[string]func(*proctest.Node) error {
	return map[string]func(*proctest.Node) error{
		"corrupted": func(n *proctest.Node) error {
			return os.WriteFile(filepath.Join(statePath(n), "state.db"), bytes.Repeat([]byte{0x5a}, 1<<20), 0o600)
		},
		"missing": func(n *proctest.Node) error { return os.RemoveAll(statePath(n)) },
		"older than the log": func(n *proctest.Node) error {
			if err := os.RemoveAll(statePath(n)); err != nil {
				return err
			}
			return os.CopyFS(statePath(n), os.DirFS(older))
		},
	}
}

// A node with an unusable state receives a snapshot from a peer, and serves again.
func TestUnusableStateIsRestoredFromPeer(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	c := proctest.New(t, stockBinary(t), 3, smallBudget)
	c.StartAll()
	c.Ready()
	victim, older := c.Nodes[1], t.TempDir()
	fillStock(t, c)
	c.Kill(victim)
	if err := os.CopyFS(older, os.DirFS(statePath(victim))); err != nil {
		t.Fatal(err)
	}
	c.Start(victim)
	c.Ready()
	for name, inject := range stateFaults(older) {
		counted := fillStock(t, c)
		c.Kill(victim)
		if err := inject(victim); err != nil {
			t.Fatal(err)
		}
		c.Start(victim)
		c.Ready()
		check(t, victim, counted)
		if t.Failed() {
			t.Fatalf("the node did not recover from a state that was %s", name)
		}
	}
	c.Await("the node logs the corruption", func() bool { return hasLogged(t, victim, "on-disk state is corrupt") })
	c.Await("no snapshot is left", func() bool { return snapshots(t, c) == 0 })
}

// snapshots counts the snapshot files of all nodes.
func snapshots(t *testing.T, c *proctest.Cluster) (count int) {
	t.Helper()
	for _, n := range c.Nodes {
		err := filepath.WalkDir(filepath.Join(n.Dir, "snap"), func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".snap") {
				count++
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return count
}

// A single node has no peer to repair it. It must report the problem instead of starting with missing data.
func TestSingleNodeDoesNotStartWithoutItsState(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, stockBinary(t), 1, smallBudget)
	n, older := c.Nodes[0], t.TempDir()
	c.StartAll()
	c.Ready()
	fillStock(t, c)
	c.Kill(n)
	if err := os.CopyFS(older, os.DirFS(statePath(n))); err != nil {
		t.Fatal(err)
	}
	c.Start(n)
	c.Ready()
	counted := fillStock(t, c)
	c.Kill(n)
	intact := t.TempDir()
	if err := os.CopyFS(intact, os.DirFS(statePath(n))); err != nil {
		t.Fatal(err)
	}
	for name, inject := range stateFaults(older) {
		if err := inject(n); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second start must fail too
			c.Start(n)
			if code := c.Wait(n); code != 1 || !hasLogged(t, n, "no usable snapshot covers the entries before it") {
				t.Fatalf("%s: exit code = %d, want 1 and a log message about the missing snapshot", name, code)
			}
		}
	}
	// The node starts again once its intact state is back.
	if err := os.RemoveAll(statePath(n)); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(statePath(n), os.DirFS(intact)); err != nil {
		t.Fatal(err)
	}
	c.Start(n)
	c.Ready()
	check(t, n, counted)
}

// A new member receives the state as a snapshot, and the snapshot files are deleted afterwards.
func TestNewMember(t *testing.T) {
	t.Parallel()
	o, program := proctest.NewOperator(t, "../../../cmd/connect"), stockBinary(t)
	// An unused snapshot is deleted after several election timeouts, so a short tick shortens the test.
	tick := fmt.Sprintf("[raft]\ntick = %q\n", disktest.Tick(40*time.Millisecond))
	c := proctest.New(t, program, 1, smallBudget+tick)
	c.StartAll()
	c.Ready()
	counted := fillStock(t, c)
	joined := c.Add(1)[0]
	c.Start(joined)
	o.Run("member add", joined.Admin, "--admin", c.Nodes[0].Admin)
	c.Ready()
	check(t, joined, counted)
	c.Await("no snapshot is left", func() bool { return snapshots(t, c) == 0 })
	c.Kill(joined)
	if got, want := o.Run("replay", program, joined.Dir, "count item-0"), fmt.Sprintln(counted["item-0"]); got != want {
		t.Errorf("replay printed %q, want %q", got, want)
	}
	c.Start(joined)
	c.Ready()
	check(t, joined, counted)
}
