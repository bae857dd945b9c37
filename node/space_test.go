package node_test

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
)

// heap is a state that grows by the size of each command. The command "clear" empties it.
type heap struct {
	size   uint64
	writes *atomic.Int64 // counts the calls of Snapshot
}

func (h *heap) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	if h.size += uint64(len(command)); string(command) == "clear" {
		h.size = 0
	}
	return nil, nil
}

func (h *heap) Query([]byte) ([]byte, error) { return number(h.size), nil }

func (h *heap) Snapshot(w io.Writer) error {
	h.writes.Add(1)
	_, err := w.Write(append(binary.LittleEndian.AppendUint64(nil, h.size), make([]byte, h.size)...))
	return err
}

func (h *heap) Restore(r io.Reader) error {
	if err := binary.Read(r, binary.LittleEndian, &h.size); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r) // the node would preserve a partly read snapshot
	return err
}

// smallDisks is a cluster of heaps, each on a disk of its own.
type smallDisks struct {
	*testCluster
	size   [4]atomic.Int64 // by id
	writes atomic.Int64
}

const (
	smallDisk    = 4 << 20
	largeCommand = 32 << 10
)

func newSmallDisks(t *testing.T, members int, size int64) *smallDisks {
	c := &smallDisks{}
	c.testCluster = newTestCluster(t, 0, func(o *node.Options) {
		for id := range members {
			c.size[id+1].Store(size)
			o.Members = append(o.Members, node.Member{ID: uint64(id + 1), Address: network.Address()})
		}
		o.SegmentBytes, o.SnapshotBytes = 128<<10, 512<<10
		node.SimulateDiskSize(o, func(dir string) int64 { return c.size[filepath.Base(dir)[0]-'0'].Load() })
	})
	for id := range members {
		c.start(uint64(id + 1))
	}
	c.ready()
	return c
}

func (c *smallDisks) start(id uint64) {
	g, err := c.open(id).StartGroup(1, &heap{writes: &c.writes})
	if err != nil {
		c.t.Fatal(err)
	}
	c.groups[id] = g
}

// accepts proposes a command, lets the nodes react, and reports false if it was rejected for lack of space.
func (c *smallDisks) accepts(command []byte) bool {
	c.t.Helper()
	_, err := c.groups[1].Propose(background(c.t), command)
	if err != nil && !errors.Is(err, node.ErrDiskFull) {
		c.t.Fatal(err)
	}
	synctest.Wait()
	return err == nil
}

// fill proposes commands of the given size until they are rejected repeatedly. It fails if the files outgrow a disk.
func (c *smallDisks) fill(size int) (added int) {
	c.t.Helper()
	for rejected := 0; rejected < 3; {
		if c.accepts(make([]byte, size)) {
			added, rejected = added+size, 0
		} else {
			rejected++
			time.Sleep(time.Second) // virtual time; wait for an early snapshot
		}
		for id := range c.nodes {
			if used := node.FilesSize(c.nodeOptions(id).Dir); used > c.size[id].Load() {
				c.t.Fatalf("after %d bytes of commands: node %d uses %d bytes, more than its disk size", added, id, used)
			}
		}
	}
	return added
}

func (c *smallDisks) awaitShortage(want node.DiskShortage) {
	c.t.Helper()
	for _, n := range c.nodes {
		c.within("the shortage is "+want.String(), func() bool { return n.DiskShortage() == want })
	}
}

// All members fill their disks together. A client can still delete data, and then write again.
func TestClusterRecoversFromFullDisks(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 3, smallDisk)
		if added := c.fill(largeCommand); added < smallDisk/4 {
			t.Errorf("a disk of %d bytes accepted only %d", smallDisk, added)
		}
		if !c.accepts([]byte("clear")) {
			t.Fatal("the command that deletes data is rejected")
		}
		for _, n := range c.nodes {
			c.within("the node has free space again", func() bool { return n.DiskShortage() <= node.DiskLow })
		}
		c.within("a large command is accepted", func() bool { return c.accepts(make([]byte, largeCommand)) })
	})
}

func TestLeaderDoesNotFillTheDisksOfItsQuorum(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 3, smallDisk)
		c.size[c.leader()].Store(1 << 30)
		c.fill(largeCommand)
		if network.Jitter {
			// The followers report their disk shortage late, so two more large commands can use up the space reserved for small ones.
			for _, n := range c.nodes {
				n.ReleaseDiskReserve()
			}
			time.Sleep(time.Second) // virtual time; wait for the new levels
		}
		if !c.accepts([]byte("clear")) {
			t.Fatal("the command that deletes data is rejected")
		}
		c.within("a large command is accepted", func() bool { return c.accepts(make([]byte, largeCommand)) })
	})
}

// Small commands that add data cannot use up the space that deleting needs.
func TestSmallCommandsDoNotExhaustReserve(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 1, smallDisk)
		size := c.fill(largeCommand) + c.fill(1<<10)
		c.awaitShortage(node.DiskReadOnly)
		if _, err := c.groups[1].Snapshot(background(t)); err != nil {
			t.Errorf("Snapshot of the full state: %v", err)
		}
		if r, err := c.groups[1].Read(background(t), nil, node.Stale(0)); err != nil || total(r.Answer) != uint64(size) {
			t.Errorf("the state has %d bytes, want %d: %v", total(r.Answer), size, err)
		}
		c.nodes[1].ReleaseDiskReserve()
		if !c.accepts([]byte("clear")) {
			t.Fatal("the delete command is rejected after ReleaseDiskReserve")
		}
		c.stop(1) // restart from the only snapshot
		c.start(1)
		c.ready()
		if again := c.fill(largeCommand); again < size/2 {
			t.Errorf("the disk took %d bytes at first, and %d after they were deleted", size, again)
		}
	})
}

func TestSnapshotThatDoesNotFitIsNotWritten(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 1, 1<<30)
		g, dir := c.groups[1], c.nodeOptions(1).Dir
		for range 3 {
			c.accepts(make([]byte, 128<<10))
		}
		c.size[1].Store(node.FilesSize(dir) + 256<<10)
		for range 2 {
			if _, err := g.Snapshot(background(t)); !errors.Is(err, node.ErrDiskFull) || node.OutcomeOf(err) != node.NotApplied {
				t.Fatalf("Snapshot = %v, want %v", err, node.ErrDiskFull)
			}
		}
		if files, writes := node.FilesSize(filepath.Join(dir, "snap")), c.writes.Load(); files != 0 || writes != 1 {
			t.Errorf("%d bytes of snapshots are on the disk, and the state was written %d times: want 0 and 1", files, writes)
		}
		if !c.accepts([]byte("clear")) {
			t.Fatal("the command that deletes data is rejected")
		}
		if _, err := g.Snapshot(background(t)); err != nil {
			t.Errorf("a snapshot of the smaller state: %v", err)
		}
	})
}

// The older snapshot is the only fallback if the newest one is corrupt.
func TestOlderSnapshotIsKeptWhileNewestIsCorrupt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 1, 1<<30)
		for range 2 {
			c.accepts(make([]byte, largeCommand))
			if _, err := c.groups[1].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		flipMiddle(t, c.snapshotFiles(1, firstGroup)[1])
		c.size[1].Store(1400 << 10)
		c.awaitShortage(node.DiskLow)
		synctest.Wait()
		c.stop(1)
		c.start(1)
		c.ready()
	})
}

func TestSnapshotFromLeaderWaitsForFreeSpace(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 3, 1<<30)
		c.registered()
		c.stop(3)
		for c.groups[c.leader()].Status().FirstIndex < 20 {
			c.accepts(make([]byte, largeCommand))
		}
		c.size[3].Store(node.FilesSize(c.nodeOptions(3).Dir))
		c.start(3)
		c.within("the member reports that the snapshot does not fit", func() bool { return errors.Is(c.groups[3].Ready(), node.ErrDiskFull) })
		c.size[3].Store(1 << 30)
		c.ready()
	})
}

// A new leader's empty entry must not trigger a snapshot. A slow snapshot would cause another leadership transfer, in an endless loop.
func TestIdleClusterWithLowDiskSpaceIsStable(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 3, smallDisk)
		c.fill(largeCommand)
		time.Sleep(5 * time.Second) // virtual
		c.awaitShortage(node.DiskSmallWritesOnly)
		writes, next := c.writes.Load(), c.follower()
		if err := c.groups[next].TransferLeadership(background(t), next); err != nil {
			t.Fatal(err)
		}
		term := c.groups[next].Status().Term
		time.Sleep(5 * time.Second)
		if more, terms := c.writes.Load()-writes, c.groups[next].Status().Term-term; more != 0 || terms != 0 {
			t.Errorf("idle cluster: got %d snapshots and %d elections, want none", more, terms)
		}
	})
}

// A node must start even if a partially written or received snapshot has filled its disk.
func TestStartOnADiskFullOfAnUnfinishedSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		for _, suffix := range []string{".1.tmp", "." + strings.Repeat("00", len(snap.Manifest{}.Digest)) + ".part"} {
			c := newTestCluster(t, 0, func(o *node.Options) { o.Members = []node.Member{{ID: 1, Address: network.Address()}} })
			dir := filepath.Join(c.nodeOptions(1).Dir, "snap")
			file := filepath.Join(dir, firstGroup+"-0000000000000009-0000000000000002.snap"+suffix)
			if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(file, []byte("unfinished"), 0o600)); err != nil {
				t.Fatal(err)
			}
			node.FullWhile(&c.options, file)
			c.start(1)
			c.ready()
		}
	})
}

// A mostly idle group pins WAL segments that a busy group no longer needs. Those segments must not fill the disk.
func TestQuietGroupDoesNotLetTheLogFillTheDisk(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSmallDisks(t, 1, smallDisk)
		quiet, err := c.nodes[1].StartGroup(2, &heap{writes: &c.writes})
		if err != nil {
			t.Fatal(err)
		}
		c.within("the second group is ready", func() bool { return quiet.Ready() == nil })
		for i := range 60 {
			if _, err := quiet.Propose(background(t), make([]byte, 12<<10)); err != nil {
				t.Fatal(err)
			}
			if !c.accepts(make([]byte, 96<<10)) || !c.accepts([]byte("clear")) {
				t.Fatalf("round %d: a command is rejected", i)
			}
			if used := node.FilesSize(c.nodeOptions(1).Dir); used > smallDisk {
				t.Fatalf("round %d: disk usage = %d bytes, want at most smallDisk", i, used)
			}
		}
	})
}
