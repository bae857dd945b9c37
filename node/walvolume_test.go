package node_test

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

const smallVolume = 12 * segmentBytes

// newWALVolumeCluster returns ready nodes whose WALs have volumes of the given size. No snapshot is due in these tests.
func newWALVolumeCluster(t *testing.T, members uint64, size *atomic.Int64, start func(*testCluster, uint64)) *testCluster {
	c := newTestCluster(t, 0, func(o *node.Options) {
		for id := range members {
			o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
		}
		node.SimulateWALVolume(o, size.Load)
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
		for id := range c.nodes {
			if used := node.FilesSize(filepath.Join(c.nodeOptions(id).Dir, "wal")); used > smallVolume {
				c.t.Fatalf("the WAL of node %d has %d bytes, more than its volume", id, used)
			}
		}
	}
}

// wantWALWarning checks the warning and the level of all nodes, after some virtual time.
func (c *testCluster) wantWALWarning(after time.Duration, want node.DiskShortage) {
	c.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	for id, n := range c.nodes {
		warning := private.Of(n).WALVolumeWarning()
		if n.DiskShortage() != want || (warning != "") != (want == node.DiskLow) {
			c.t.Errorf("node %d: shortage = %v, warning = %q; want %v", id, n.DiskShortage(), warning, want)
		}
	}
}

func TestSmallWALVolumeIsCompactedEarly(t *testing.T) {
	for name, start := range map[string]func(*testCluster, uint64){
		"in memory": (*testCluster).start,
		"on disk":   (*testCluster).startOnDisk,
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				var size atomic.Int64
				size.Store(smallVolume)
				c := newWALVolumeCluster(t, 3, &size, start)
				c.wantWALWarning(2*time.Second, node.DiskOK)

				c.writeTwiceTheVolume()
				c.wantWALWarning(5*time.Second, node.DiskLow)

				size.Store(4 * smallVolume)
				c.wantWALWarning(2*time.Second, node.DiskOK)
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
		c.wantWALWarning(2*time.Second, node.DiskLow)
	})
}

func TestWALVolumeWarningEndsAfterTheLoad(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var size atomic.Int64
		size.Store(smallVolume)
		c := newWALVolumeCluster(t, 1, &size, (*testCluster).start)
		c.writeTwiceTheVolume()
		c.addAndSnapshot(1, 1)
		c.wantWALWarning(time.Minute, node.DiskLow)
		c.wantWALWarning(10*time.Minute, node.DiskOK)
	})
}
