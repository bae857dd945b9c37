package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// Snapshot writes a snapshot however few entries were applied, but not if the newest one is up to date.
func TestSnapshotOnDemand(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		for range 3 {
			applied := c.groups[1].Status().Applied
			index, err := c.groups[1].Snapshot(t.Context())
			if status := c.groups[1].Status(); err != nil || index < applied || status.SnapshotIndex != index {
				t.Fatalf("Snapshot = %d, %v; want at least %d and equal to SnapshotIndex %d", index, err, applied,
					status.SnapshotIndex)
			}
			c.add(1, 1)
		}
		files := len(c.snapshotFiles(1, firstGroup))
		if _, err := c.groups[1].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		index, err := c.groups[1].Snapshot(t.Context())
		if again := len(c.snapshotFiles(1, firstGroup)); err != nil || again > files+1 || index != c.groups[1].Status().Applied {
			t.Errorf("got %d files, had %d; Snapshot = %d, %v", again, files, index, err)
		}
	})
}

// slowStart is a state machine that applies nothing until release is closed.
type slowStart struct {
	sum
	release chan struct{}
}

func (s *slowStart) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	<-s.release
	return s.sum.Apply(meta, command)
}

// A node acknowledges its first writes shortly before it counts as caught up. A snapshot request in that window must not be rejected.
func TestSnapshotWaitsUntilTheNodeHasCaughtUp(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		leader, late := c.leader(), c.follower()
		c.stop(late)
		c.add(leader, 1)
		acknowledged := c.groups[leader].Status().Applied

		machine := &slowStart{release: make(chan struct{})}
		g, err := c.open(late).StartGroup(1, machine)
		if err != nil {
			t.Fatal(err)
		}
		c.within("the node catches up", func() bool { return strings.Contains(g.Ready().Error(), "catching up") })
		time.AfterFunc(tick, func() { close(machine.release) })
		if index, err := g.Snapshot(background(t)); err != nil || index < acknowledged {
			t.Errorf("Snapshot = %d, %v; want at least %d", index, err, acknowledged)
		}
	})
}
