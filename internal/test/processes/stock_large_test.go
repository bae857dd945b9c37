package processes_test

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

// newLargeNode starts a node, stops it, and fills its state.
func newLargeNode(t *testing.T, configuration string) (c *proctest.Cluster, n *proctest.Node) {
	t.Helper()
	if *gigabytes == 0 {
		t.Skip("writes gigabytes for minutes: run it with -stock.gigabytes=4")
	}
	c = proctest.New(t, stockBinary(t), 1, configuration)
	n = c.Nodes[0]
	c.StartAll()
	c.Ready()
	fillDirectly(t, c, n)
	return c, n
}

// TestLargeState kills a node with a large state under load, and logs its recovery time and memory usage.
func TestLargeState(t *testing.T) {
	c, n := newLargeNode(t, "")
	for range 3 {
		c.Start(n)
		c.Ready()
		b := startBuyers(t, 16, c.Nodes)
		changed := changeRandomItems(t, n, 20*time.Second)
		t.Logf("changed %d random items; memory: %s", changed, memoryUsage(t, n))
		c.Kill(n)
		start := time.Now()
		c.Start(n)
		c.Ready()
		t.Logf("ready %v after a kill under load; memory: %s", time.Since(start).Round(time.Millisecond), memoryUsage(t, n))
		counted := b.stop()
		check(t, n, counted)
		t.Logf("applied %d commands in sessions; memory: %s", b.acknowledged(), memoryUsage(t, n))
		c.Kill(n)
	}
}

// changeRandomItems updates random items from 240 goroutines for the given time, and returns the number of updates.
func changeRandomItems(t *testing.T, n *proctest.Node, length time.Duration) (changed int64) {
	t.Helper()
	c, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: waittest.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var count atomic.Int64
	var calling sync.WaitGroup
	start := time.Now()
	for range 240 {
		calling.Go(func() {
			for time.Since(start) < length {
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

// TestLargeStateJoins logs how long a new node takes to receive a large state while clients write.
func TestLargeStateJoins(t *testing.T) {
	o := proctest.NewOperator(t, "../../../cmd/connect")
	// Use a long tick, because the transfer saturates the disk, and a node with a slow WAL cannot vote in time.
	c, n := newLargeNode(t, "[raft]\ntick = \"500ms\"\n")
	c.Start(n)
	c.Ready()
	joined := c.Add(1)[0]
	c.Start(joined)
	b, start := startBuyers(t, 16, c.Nodes[:1]), time.Now()
	o.Run("member add", joined.Admin, "--admin", n.Admin, "--timeout", "30m")
	t.Logf("the new node joined after %v; sender memory: %s; receiver memory: %s", time.Since(start).Round(time.Second),
		memoryUsage(t, n), memoryUsage(t, joined))
	counted := b.stop()
	c.Ready()
	check(t, joined, counted)
}

const itemBytes = 200

// items returns the number of items in a large state.
func items() int { return int(*gigabytes*(1<<30)) / (itemBytes + 40) }

// fillDirectly writes items into a node's state, bypassing the log. This is valid only for a single-node cluster.
func fillDirectly(t *testing.T, c *proctest.Cluster, n *proctest.Node) {
	t.Helper()
	c.Kill(n)
	db, err := bbolt.Open(filepath.Join(statePath(n), "state.db"), 0o600, &bbolt.Options{FreelistType: bbolt.FreelistMapType})
	if err != nil {
		t.Fatal(err)
	}
	const batchSize = 200_000 // items in a transaction
	r, filler := rand.New(rand.NewPCG(1, 1)), bytes.Repeat([]byte{1}, itemBytes)
	for i := 0; i < items(); i += batchSize {
		err := db.Update(func(tx *bbolt.Tx) error {
			bucket := tx.Bucket([]byte(stock.Bucket))
			bucket.FillPercent = 0.9
			for j := range batchSize {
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

// memoryUsage describes a process's peak resident memory, and its current anonymous and file-backed memory. The kernel can reclaim the
// latter.
func memoryUsage(t *testing.T, n *proctest.Node) string {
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
