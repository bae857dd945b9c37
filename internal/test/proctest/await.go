package proctest

import (
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/waittest"
)

// Await waits until condition is true. It fails the test when the roles, terms, indexes and data directories of the nodes
// have not changed for a long time: see [waittest.Until].
func (c *Cluster) Await(what string, condition func() bool) {
	c.t.Helper()
	begun := time.Now()
	paced := func() bool {
		// Most conditions send requests to the nodes, so a long wait checks less often.
		time.Sleep(min(time.Since(begun)/8, 150*time.Millisecond))
		return condition()
	}
	if err := waittest.Until(c.progress, paced); err != nil {
		c.t.Fatalf("waited in vain until %s: %v", what, err)
	}
}

// Await calls Await of the node's cluster.
func (n *Node) Await(what string, condition func() bool) {
	n.cluster.t.Helper()
	n.cluster.Await(what, condition)
}

// progress has a line for each running node.
func (c *Cluster) progress() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		s, ok := n.Status()
		fmt.Fprintf(&b, "node %d: %d bytes on disk, answers: %t, %+v\n", n.ID, bytesIn(n.Dir), ok, s)
	}
	return b.String()
}

// bytesIn sums the sizes of the files below a directory. An incoming snapshot shows as progress there,
// but in no index.
func bytesIn(dir string) (sum int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // the node may remove a file at any moment
			sum += info.Size()
		}
		return nil
	})
	return sum
}

// Ready waits until every running node says that it serves.
func (c *Cluster) Ready() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if n.Running() {
			c.ready(n)
		}
	}
}

func (c *Cluster) ready(n *Node) {
	c.t.Helper()
	c.Await(fmt.Sprintf("node %d is ready", n.ID), func() bool {
		if n.hasEnded() {
			c.t.Fatalf("node %d has ended with exit code %d, and was to become ready", n.ID, c.Wait(n))
		}
		code, _ := n.Get("/readyz")
		return code == http.StatusOK
	})
}

// AwaitLeader waits until one of the running nodes leads, and returns it. Waiting until every node is
// ready is not enough: leadership may move at any moment, and on a busy machine it does.
func (c *Cluster) AwaitLeader() (leader *Node) {
	c.t.Helper()
	c.Await("one of the nodes leads", func() bool {
		leader = c.Leader()
		return leader != nil
	})
	return leader
}

// Wait waits until the process ends by itself and returns its exit code.
func (c *Cluster) Wait(n *Node) int {
	c.t.Helper()
	c.Await(fmt.Sprintf("node %d ends", n.ID), n.hasEnded)
	code := n.process.Wait()
	n.process = nil
	return code
}

func (n *Node) hasEnded() bool { return n.process != nil && !n.process.Running() }

// Within is for tests without a Cluster. It fails the test when condition does not come true in the given time.
func Within(t testing.TB, limit time.Duration, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond) // the pace of the poll, not the wait itself
	}
}
