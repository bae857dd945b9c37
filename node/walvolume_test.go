package node_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

const smallVolume = 12 * segmentBytes

// newWALVolumeCluster returns ready nodes whose WALs have volumes of the given size. No snapshot is due in these tests.
func newWALVolumeCluster(t *testing.T, members uint64, size *atomic.Int64, start func(*testCluster, uint64),
	options ...func(*node.Options)) *testCluster {
	c := newTestCluster(t, 0, func(o *node.Options) {
		for id := range members {
			o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
		}
		node.SimulateWALVolume(o, size.Load)
		for _, option := range options {
			option(o)
		}
	})
	for id := range members {
		start(c, id+1)
	}
	c.ready()
	return c
}

// writeTwiceTheVolume fails if a write is rejected, or if a WAL outgrows smallVolume.
func (c *testCluster) writeTwiceTheVolume() {
	c.t.Helper()
	for range 2 * smallVolume / largeCommand {
		if _, err := c.groups[c.leader()].Propose(background(c.t), make([]byte, largeCommand)); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // virtual; the pace of the load
		for id, n := range c.nodes {
			// The WAL also needs its ballast and the next segment. It prepares further segments only if they fit.
			if used := (n.LogStats().Segments + 2) * segmentBytes; used >= smallVolume {
				c.t.Fatalf("the WAL of node %d needs over %d bytes, more than its volume", id, used)
			}
		}
	}
}

// wantWALWarning checks the warning of all nodes after some virtual time. Their shortage level must not depend on it.
func (c *testCluster) wantWALWarning(after time.Duration, want bool) {
	c.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	for id, n := range c.nodes {
		warning := private.Of(n).IsWALVolumeLow()
		if n.DiskShortage() != node.DiskOK || warning != want {
			c.t.Errorf("node %d: shortage = %v, warning = %t; want no shortage, and a warning = %t", id, n.DiskShortage(), warning, want)
		}
	}
}

func TestSmallWALVolumeIsCompactedEarly(t *testing.T) {
	fulltest.Only(t)
	for name, start := range map[string]func(*testCluster, uint64){
		"in memory": (*testCluster).start,
		"on disk":   (*testCluster).startOnDisk,
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				var size atomic.Int64
				size.Store(smallVolume)
				c := newWALVolumeCluster(t, 3, &size, start)
				c.wantWALWarning(2*time.Second, false)

				c.writeTwiceTheVolume()
				c.wantWALWarning(5*time.Second, true)

				size.Store(4 * smallVolume)
				c.wantWALWarning(2*time.Second, false)
			})
		})
	}
}

func TestWALVolumeWithoutFreeSpaceRejectsNothingUntilTheWALIsFull(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(1)
		c := newWALVolumeCluster(t, 3, &size, (*testCluster).start)
		c.writeTwiceTheVolume()
		c.wantWALWarning(2*time.Second, true)
	})
}

func TestWALVolumeWarningEndsAfterTheLoad(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(smallVolume)
		c := newWALVolumeCluster(t, 1, &size, (*testCluster).start)
		c.writeTwiceTheVolume()

		// The node retains the log since its older snapshot, so only the second one is certain to shrink it.
		c.addAndSnapshot(1, 1)
		c.addAndSnapshot(1, 2)

		c.wantWALWarning(time.Minute, true)
		c.wantWALWarning(10*time.Minute, false)
	})
}

func TestSmallWALVolumeKeepsTheOlderSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(4 * smallVolume)
		c := newWALVolumeCluster(t, 1, &size, (*testCluster).start)
		c.addAndSnapshot(1, 5)
		for range smallVolume / largeCommand { // removing the older snapshot would free these entries
			if _, err := c.groups[1].Propose(background(t), make([]byte, largeCommand)); err != nil {
				t.Fatal(err)
			}
		}
		c.addAndSnapshot(1, 8)

		size.Store(smallVolume)
		c.wantWALWarning(5*time.Second, true)
		c.stop(1)

		files := c.snapshotFiles(1, firstGroup)
		if len(files) != 2 {
			t.Fatalf("snapshots = %v, want two", files)
		}
		flipMiddle(t, files[1])
		c.start(1)
		c.ready()
	})
}

// writeWithoutAFollower stops a follower and writes large commands. It returns the first index that the follower lacks.
func (c *testCluster) writeWithoutAFollower(commands int) (missed uint64) {
	c.t.Helper()
	synctest.Wait()
	follower := c.follower()
	missed = c.nodes[follower].LogStats().Groups[0].LastIndex + 1
	c.stop(follower)

	for range commands {
		if _, err := c.groups[c.leader()].Propose(background(c.t), make([]byte, largeCommand)); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // virtual; the pace of the load
	}
	return missed
}

// wantLogFrom checks that all running nodes retain the entry at index.
func (c *testCluster) wantLogFrom(index uint64) {
	c.t.Helper()
	for id, n := range c.nodes {
		if first := n.LogStats().Groups[0].FirstIndex; first > index {
			c.t.Errorf("the log of node %d starts at %d, but the stopped member needs entry %d", id, first, index)
		}
	}
}

// addFile creates a file of the given size that does not belong to the node.
func addFile(t *testing.T, dir string, size int) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, size), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A state in memory has a snapshot to send to the stopped member, so its log need not fill the volume.
func TestSmallWALVolumeIsCompactedWhileAMemberIsStopped(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(smallVolume)
		c := newWALVolumeCluster(t, 3, &size, (*testCluster).start)
		c.stop(c.follower())
		c.writeTwiceTheVolume()
	})
}

// Sending an on-disk state needs space for a copy. A follower notices the stopped member only after an election timeout.
func TestSmallWALVolumeRetainsTheLogForAStoppedMember(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 5 * time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				var size atomic.Int64
				size.Store(1)
				c := newWALVolumeCluster(t, 3, &size, (*testCluster).startOnDisk, func(o *node.Options) {
					o.Tick, o.ElectionTicks = timeout/10, 10
				})

				missed := c.writeWithoutAFollower(30)
				c.wantWALWarning(5*time.Second, true)
				c.wantLogFrom(missed)
			})
		})
	}
}

func TestSmallWALVolumeDoesNotOverrideAShortageOfTheDataDisk(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size, free atomic.Int64
		size.Store(4 * smallVolume)
		free.Store(1 << 40)
		c := newWALVolumeCluster(t, 3, &size, (*testCluster).startOnDisk, func(o *node.Options) {
			node.SimulateFreeDataSpace(o, free.Load)
		})
		missed := c.writeWithoutAFollower(8)
		for id := range c.nodes {
			addFile(t, filepath.Join(c.nodeOptions(id).Dir, datadir.State), 1<<20) // a small state causes no shortage
		}

		for _, bytes := range []int64{1 << 40, 100 << 10, 10 << 10} { // the last step uses up the share of small commands
			free.Store(bytes)
			time.Sleep(3 * time.Second)
		}
		size.Store(1)
		time.Sleep(5 * time.Second)
		synctest.Wait()

		for id, n := range c.nodes {
			if got := n.DiskShortage(); got != node.DiskReadOnly {
				t.Fatalf("node %d: shortage = %v, want %v", id, got, node.DiskReadOnly)
			}
		}
		c.wantLogFrom(missed)
	})
}

func TestOtherFilesInTheWALDirectoryAreNotReusable(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(4 * smallVolume)
		c := newWALVolumeCluster(t, 1, &size, (*testCluster).start)
		c.wantWALWarning(2*time.Second, false)

		addFile(t, datadir.WALPath(c.nodeOptions(1).Dir), 4*smallVolume)
		c.wantWALWarning(2*time.Second, true)
		c.writeTwiceTheVolume()
	})
}
