package node_test

import (
	"io"
	"os"
	"testing"

	"github.com/connectraft/connect/node"
)

// heavy is a state machine whose snapshots are so large that a leader has followers send them.
type heavy struct{ sum }

func (h *heavy) Snapshot(w io.Writer) error {
	if err := h.sum.Snapshot(w); err != nil {
		return err
	}
	_, err := w.Write(make([]byte, 17<<20))
	return err
}

// Freeze keeps the leadership where it is: nothing stands still for a snapshot.
func (h *heavy) Freeze() func(io.Writer) error {
	frozen := &heavy{h.sum}
	return frozen.Snapshot
}

// serveHeavy starts the first group with a heavy state on a node that is open.
func (c *testCluster) serveHeavy(id uint64) {
	c.t.Helper()
	g, err := c.nodes[id].StartGroup(1, &heavy{})
	if err != nil {
		c.t.Fatal(err)
	}
	c.groups[id] = g
}

// needsSnapshot returns three nodes with a heavy state. One of them is stopped and needs a snapshot when it starts again.
// The other two have the same one, so it does not matter which of them leads.
func needsSnapshot(t *testing.T, rate int64) (c *testCluster, lags uint64) {
	t.Helper()
	c = newTestCluster(t, 3, func(o *node.Options) {
		o.SnapshotEntries, o.SnapshotRate, o.ElectionTicks = 20, rate, 50
	})
	c.ready()
	for id := range uint64(3) {
		c.stop(id + 1)
	}
	for id := range uint64(3) {
		c.open(id + 1)
		c.serveHeavy(id + 1)
	}
	c.ready()
	lags = c.follower()
	has := c.groups[c.leader()].Status().LastIndex
	c.stop(lags)
	for id := range c.groups {
		c.growBeyond(id, has+1)
	}
	c.within("both have the same snapshot", func() bool { // a change of the leader in between adds an entry
		c.agree()
		ends := map[uint64]bool{}
		for _, g := range c.groups {
			index, err := g.Snapshot(background(t))
			if err != nil {
				t.Fatal(err)
			}
			ends[index] = true
		}
		return len(ends) == 1
	})
	return c, lags
}

// A leader spares its own disk and network.
func TestFollowerSendsTheSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, lags := needsSnapshot(t, -1)
		theirs := c.open(lags).Subscribe(1000)
		defer theirs.Close()
		c.serveHeavy(lags)
		if e, _ := await(t, theirs, node.SnapshotReceived); !node.SendsForLeader(c.groups[e.Peer], lags) {
			t.Errorf("node %d has sent the snapshot without being asked: it is the leader", e.Peer)
		}
		c.ready()
		c.agree()
	})
}

// The follower that sends the snapshot dies, or cannot read its file any more: the leader sends its own.
func TestLeaderSendsWhatAFollowerDoesNot(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(c *testCluster, follower uint64) error{
		"dies": func(c *testCluster, follower uint64) error {
			c.stop(follower)
			return nil
		},
		"cannot read": func(c *testCluster, follower uint64) error {
			for _, file := range c.snapshotFiles(follower, firstGroup) {
				if err := os.Truncate(file, 1<<20); err != nil {
					return err
				}
			}
			return nil
		},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c, lags := needsSnapshot(t, 4<<20)
			theirs := c.open(lags).Subscribe(1000)
			defer theirs.Close()
			c.serveHeavy(lags)
			follower := uint64(0)
			c.within("a follower sends", func() bool {
				for id, g := range c.groups {
					for _, s := range g.Transfers() {
						if s.Sending && s.Peer == lags && s.Done > 1<<20 && node.SendsForLeader(g, lags) {
							follower = id
						}
					}
				}
				return follower != 0
			})
			if err := harm(c, follower); err != nil {
				t.Fatal(err)
			}
			if e, _ := await(t, theirs, node.SnapshotReceived); e.Peer == follower {
				t.Errorf("node %d has sent the snapshot, and could not", follower)
			}
			c.ready()
			c.agree()
		}))
	}
}
