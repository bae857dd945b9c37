package processes_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// count bounds the counter's value as observed by clients. The bounds differ only by increments with an unknown outcome, for example
// after a leader change on a busy machine.
type count struct{ least, most int64 }

// add pipelines increments on one connection until the node has acknowledged the given number, and checks each response.
func (k *count) add(t *testing.T, n *proctest.Node, increments int) {
	t.Helper()
	conn, err := resptest.Dial(n.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for increments > 0 {
		const window = 512
		missing := min(increments, window)
		increments -= missing
		n.Await(fmt.Sprintf("node %d acknowledges increments", n.ID), func() bool {
			if err := conn.SendRaw(waittest.Timeout, strings.Repeat("incr\r\n", missing)); err != nil {
				t.Fatal(err)
			}
			for range missing {
				reply, err := conn.ReadLine()
				if err != nil {
					t.Fatal(err)
				}
				if k.note(t, reply) {
					missing--
				}
			}
			return missing == 0
		})
	}
}

// note records the reply to an increment, and reports whether it is an acknowledgment. It accepts only errors caused by a leader
// change.
func (k *count) note(t *testing.T, reply string) bool {
	t.Helper()
	if value, ok := number(reply); ok {
		k.least, k.most = k.least+1, k.most+1
		k.check(t, value)
		return true
	}
	switch kind, _, _ := strings.Cut(reply, " "); kind {
	case "-UNKNOWN":
		k.most++
	case "-CLUSTERDOWN", "-NOTLEADER": // not applied
	default:
		t.Fatalf("increment: %s", reply)
	}
	t.Logf("increment: %s", reply)
	return false
}

// check verifies that value is within the bounds, and makes it the new lower bound.
func (k *count) check(t *testing.T, value int64) {
	t.Helper()
	if value < k.least || value > k.most {
		t.Fatalf("the counter is %d, want %d to %d", value, k.least, k.most)
	}
	k.least = value
}

func number(reply string) (value int64, ok bool) {
	digits, ok := strings.CutPrefix(reply, ":")
	value, err := strconv.ParseInt(digits, 10, 64)
	return value, ok && err == nil
}

// get reads the counter from a node, retrying until the read succeeds.
func get(n *proctest.Node) (value int64) {
	n.Await(fmt.Sprintf("node %d serves a read", n.ID), func() (ok bool) {
		conn, err := resptest.Dial(n.Client)
		if err != nil {
			return false
		}
		defer conn.Close()
		reply, err := conn.Do("get", waittest.Timeout)
		value, ok = number(reply)
		return ok && err == nil
	})
	return value
}

// agree reads the counter from each node in turn until all return the same value, and returns it. An increment with an unknown outcome
// may still be applied, so values may increase but never decrease.
func agree(t *testing.T, c *proctest.Cluster) int64 {
	t.Helper()
	var values []int64
	c.Await("the nodes agree", func() bool {
		for _, n := range c.Nodes {
			values = append(values, get(n))
		}
		if !slices.IsSorted(values) {
			t.Fatalf("successive reads returned %v, want nondecreasing values", values)
		}
		return values[len(values)-len(c.Nodes)] == values[len(values)-1]
	})
	return values[len(values)-1]
}
