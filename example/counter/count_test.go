package main_test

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

// count is what the clients know of the counter. The two bounds differ only by increments whose outcome is unknown, as when
// the leader has changed on a busy machine.
type count struct{ least, most int64 }

// add has a node acknowledge so many increments, many at a time on one connection, and checks each answer.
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

// note takes the reply to an increment, and reports whether it acknowledges it. The only errors that it accepts are those of
// a change of the leader.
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

// check takes a value of the counter, which must never be less afterwards.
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

// get reads the counter from a node, as soon as that can tell.
func get(n *proctest.Node) (value int64) {
	n.Await(fmt.Sprintf("node %d answers a read", n.ID), func() (ok bool) {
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

// agree reads the counter from one node after the other until all answer the same, and returns it. An increment with an unknown
// outcome may still be applied meanwhile, so an answer may be more than the one before, but never less.
func agree(t *testing.T, c *proctest.Cluster) int64 {
	t.Helper()
	var values []int64
	c.Await("the nodes agree", func() bool {
		for _, n := range c.Nodes {
			values = append(values, get(n))
		}
		if !slices.IsSorted(values) {
			t.Fatalf("the nodes disagree: in turn they answer %v", values)
		}
		return values[len(values)-len(c.Nodes)] == values[len(values)-1]
	})
	return values[len(values)-1]
}
