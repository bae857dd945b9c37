package main_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var gigabytes = flag.Float64("stock.gigabytes", 0, "the size of the state for TestLargeState and TestLargeStateJoins")

// large starts a node, gives it a large state and stops it.
func large(t *testing.T, configuration string) (c *proctest.Cluster, n *proctest.Node) {
	t.Helper()
	if *gigabytes == 0 {
		t.Skip("writes gigabytes for minutes: run it with -stock.gigabytes=4")
	}
	c = proctest.New(t, proctest.Self(t), 1, configuration)
	n = c.Nodes[0]
	c.StartAll()
	c.Ready()
	fillDirectly(t, c, n)
	return c, n
}

// TestLargeState kills a node with a large state under load, and tells how long it takes until it serves again and how much memory
// it has.
func TestLargeState(t *testing.T) {
	c, n := large(t, "")
	for range 3 {
		c.Start(n)
		c.Ready()
		b := startBuyers(t, 16, c.Nodes)
		changed := changeAnything(t, n, 20*time.Second)
		t.Logf("has changed %d random items, with %s", changed, memory(t, n))
		c.Kill(n)
		begun := time.Now()
		c.Start(n)
		c.Ready()
		t.Logf("serves %v after a kill under load, with %s", time.Since(begun).Round(time.Millisecond), memory(t, n))
		counted := b.stop()
		check(t, n, counted)
		t.Logf("has carried out %d commands in sessions, with %s", b.acknowledged(), memory(t, n))
		c.Kill(n)
	}
}

// changeAnything has 240 callers change random items of the whole state for some time, and returns how many were changed.
func changeAnything(t *testing.T, n *proctest.Node, length time.Duration) (changed int64) {
	t.Helper()
	c, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: waittest.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var count atomic.Int64
	var calling sync.WaitGroup
	begun := time.Now()
	for range 240 {
		calling.Go(func() {
			for time.Since(begun) < length {
				item := fmt.Sprintf("old-%016d", rand.IntN(items()))
				if _, err := stock.Move.Call(t.Context(), c, stock.Change{Item: item, Count: 1}); err != nil {
					t.Error(err)
					return
				}
				count.Add(1)
			}
		})
	}
	calling.Wait()
	return count.Load()
}

// TestLargeStateJoins tells how long it takes until another node has a large state, while clients write.
func TestLargeStateJoins(t *testing.T) {
	o := proctest.NewOperator(t, "../../cmd/connect")
	// The disk is busy for long, and a node whose log is slow does not vote.
	c, n := large(t, "[raft]\ntick = \"500ms\"\n")
	c.Start(n)
	c.Ready()
	joined := c.Add(1)[0]
	c.Start(joined)
	b, begun := startBuyers(t, 16, c.Nodes[:1]), time.Now()
	o.Run("member add", joined.Admin, "--admin", n.Admin, "--timeout", "30m")
	t.Logf("another node has joined after %v; the first one has %s, the other one %s", time.Since(begun).Round(time.Second),
		memory(t, n), memory(t, joined))
	counted := b.stop()
	c.Ready()
	check(t, joined, counted)
}

const itemBytes = 200

// items is how many there are in a large state.
func items() int { return int(*gigabytes*(1<<30)) / (itemBytes + 40) }

// fillDirectly puts items into the state of a node, past the log. Only a single node may be treated so.
func fillDirectly(t *testing.T, c *proctest.Cluster, n *proctest.Node) {
	t.Helper()
	c.Kill(n)
	db, err := bbolt.Open(filepath.Join(statePath(n), "state.db"), 0o600, &bbolt.Options{FreelistType: bbolt.FreelistMapType})
	if err != nil {
		t.Fatal(err)
	}
	const atOnce = 200_000 // items in a transaction
	r, filler := rand.New(rand.NewPCG(1, 1)), bytes.Repeat([]byte{1}, itemBytes)
	for i := 0; i < items(); i += atOnce {
		err := db.Update(func(tx *bbolt.Tx) error {
			bucket := tx.Bucket([]byte(stock.Bucket))
			bucket.FillPercent = 0.9
			for j := range atOnce {
				filler[1+r.IntN(itemBytes-1)]++
				if err := bucket.Put(fmt.Appendf(nil, "old-%016d", i+j), bytes.Clone(filler)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(statePath(n), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the state has %d MiB", info.Size()>>20)
}

// memory tells what a process has: its most so far, and now its own and that of mapped files, which the system takes back when it
// needs it.
func memory(t *testing.T, n *proctest.Node) string {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	if err != nil {
		return "unknown memory"
	}
	var found []string
	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(line, ":")
		switch name {
		case "VmHWM", "RssAnon", "RssFile":
			found = append(found, name+" "+strings.Join(strings.Fields(value), " "))
		}
	}
	return strings.Join(found, ", ")
}
