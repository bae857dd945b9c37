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
	start := time.Now()
	withBackoff := func() bool {
		// Most conditions send requests to the nodes, so a long wait checks less often.
		time.Sleep(min(time.Since(start)/8, 150*time.Millisecond))
		return condition()
	}
	if err := waittest.Until(c.progress, withBackoff); err != nil {
		c.t.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

// Await is shorthand for [Cluster.Await].
func (n *Node) Await(what string, condition func() bool) {
	n.cluster.t.Helper()
	n.cluster.Await(what, condition)
}

// progress describes the state of each running node.
func (c *Cluster) progress() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		s, ok := n.Status()
		fmt.Fprintf(&b, "node %d: %d bytes on disk, responding: %t, %+v\n", n.ID, dirSize(n.Dir), ok, s)
	}
	return b.String()
}

// dirSize returns the total size of the files under dir. It is the only sign of progress while a node receives a snapshot.
func dirSize(dir string) (sum int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // the node may remove a file at any moment
			sum += info.Size()
		}
		return nil
	})
	return sum
}

// Ready waits until every running node passes its readiness check.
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
		if n.hasExited() {
			c.t.Fatalf("node %d exited with code %d before it became ready", n.ID, c.Wait(n))
		}
		code, _ := n.Get("/readyz")
		return code == http.StatusOK
	})
}

// AwaitLeader waits until a running node is the leader, and returns it. Calling Leader after Ready is not enough, because
// leadership can change at any time on a busy machine.
func (c *Cluster) AwaitLeader() (leader *Node) {
	c.t.Helper()
	c.Await("there is a leader", func() bool {
		leader = c.Leader()
		return leader != nil
	})
	return leader
}

// Wait waits for the node to exit and returns its exit code.
func (c *Cluster) Wait(n *Node) int {
	c.t.Helper()
	c.Await(fmt.Sprintf("node %d exits", n.ID), n.hasExited)
	code := n.Wait()
	n.running = false
	return code
}

func (n *Node) hasExited() bool { return n.running && !n.Process.Running() }

// Within polls condition and fails the test if it is still false after limit. Tests with a Cluster should use Await.
func Within(t testing.TB, limit time.Duration, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond) // polling interval
	}
}
