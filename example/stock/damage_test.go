package main_test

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

// smallBudget makes sure that the log begins after the first commands soon.
const smallBudget = "[snapshot]\nentries = 50\n[log]\nsegment = \"64KiB\"\n[limits]\nentry = \"16KiB\"\ncommand = \"16KiB\"\n"

// fill has clients write until the log of every running node has let go of its beginning twice, and returns what there is.
func fill(t *testing.T, c *proctest.Cluster) map[string]int64 {
	t.Helper()
	var running []*proctest.Node
	for _, n := range c.Nodes {
		if n.Running() {
			running = append(running, n)
		}
	}
	begins := map[uint64]uint64{}
	for _, n := range running {
		s, _ := n.Status()
		begins[n.ID] = s.FirstIndex
	}
	b := startBuyers(t, 4, running)
	for _, n := range running {
		c.Await(fmt.Sprintf("node %d truncates its log", n.ID), func() bool {
			s, ok := n.Status()
			return ok && s.FirstIndex > begins[n.ID]+100
		})
	}
	return b.stop()
}

func statePath(n *proctest.Node) string { return filepath.Join(n.Dir, "state", "1") }

// says reports whether a node has logged some words.
func says(t *testing.T, n *proctest.Node, words string) bool {
	t.Helper()
	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(log, []byte(words))
}

// harms is what can happen to the state of a node that does not run.
func harms(older string) map[string]func(*proctest.Node) error {
	return map[string]func(*proctest.Node) error{
		"damaged": func(n *proctest.Node) error {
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

// A node whose state is of no use gets that of another one, and serves again.
func TestPeersReplaceAState(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	c := proctest.New(t, proctest.Self(t), 3, smallBudget)
	c.StartAll()
	c.Ready()
	hit, older := c.Nodes[1], t.TempDir()
	fill(t, c)
	c.Kill(hit)
	if err := os.CopyFS(older, os.DirFS(statePath(hit))); err != nil {
		t.Fatal(err)
	}
	c.Start(hit)
	c.Ready()
	for name, harm := range harms(older) {
		counted := fill(t, c)
		c.Kill(hit)
		if err := harm(hit); err != nil {
			t.Fatal(err)
		}
		c.Start(hit)
		c.Ready()
		check(t, hit, counted)
		if t.Failed() {
			t.Fatalf("the state was %s", name)
		}
	}
	c.Await("the node says that its state was damaged", func() bool { return says(t, hit, "on-disk state is corrupt") })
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

// A single node has no peer: it says what is wrong and does not begin with less than it had.
func TestSingleNodeRefusesWithoutItsState(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 1, smallBudget)
	n, older := c.Nodes[0], t.TempDir()
	c.StartAll()
	c.Ready()
	fill(t, c)
	c.Kill(n)
	if err := os.CopyFS(older, os.DirFS(statePath(n))); err != nil {
		t.Fatal(err)
	}
	c.Start(n)
	c.Ready()
	counted := fill(t, c)
	c.Kill(n)
	whole := t.TempDir()
	if err := os.CopyFS(whole, os.DirFS(statePath(n))); err != nil {
		t.Fatal(err)
	}
	for name, harm := range harms(older) {
		if err := harm(n); err != nil {
			t.Fatal(err)
		}
		for range 2 { // it refuses again
			c.Start(n)
			if code := c.Wait(n); code != 1 || !says(t, n, "no usable snapshot covers the entries before it") {
				t.Fatalf("%s: exit code %d", name, code)
			}
		}
	}
	// With its state it goes on.
	if err := os.RemoveAll(statePath(n)); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(statePath(n), os.DirFS(whole)); err != nil {
		t.Fatal(err)
	}
	c.Start(n)
	c.Ready()
	check(t, n, counted)
}

// A new member gets the state, and the snapshot that was sent is removed.
func TestNewMember(t *testing.T) {
	t.Parallel()
	o, program := proctest.NewOperator(t, "../../cmd/connect"), proctest.Self(t)
	// An unused snapshot is deleted after several election timeouts, so a short tick shortens the test.
	tick := fmt.Sprintf("[raft]\ntick = %q\n", disktest.Tick(40*time.Millisecond))
	c := proctest.New(t, program, 1, smallBudget+tick)
	c.StartAll()
	c.Ready()
	counted := fill(t, c)
	joined := c.Add(1)[0]
	c.Start(joined)
	o.Run("member add", joined.Admin, "--admin", c.Nodes[0].Admin)
	c.Ready()
	check(t, joined, counted)
	c.Await("no snapshot is left", func() bool { return snapshots(t, c) == 0 })
	c.Kill(joined)
	if got, want := o.Run("replay", program, joined.Dir, "count item-0"), fmt.Sprintln(counted["item-0"]); got != want {
		t.Errorf("the replay answers %q, want %q", got, want)
	}
	c.Start(joined)
	c.Ready()
	check(t, joined, counted)
}
