package diskspace

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/snap"
)

// Host connects a Group to the node that runs it.
type Host interface {
	// TakeSnapshot takes a snapshot, or commits an on-disk state, and waits until the result is durable.
	TakeSnapshot(ctx context.Context) (index uint64, err error)
	// Verify reads a snapshot, and reports whether it is intact.
	Verify(index uint64) bool
	// PendingSize returns the size of a snapshot that the group needs from a peer but failed to store, or 0.
	PendingSize() int64
}

// MapsState is an on-disk state that keeps Maps. Any goroutine may call its methods.
type MapsState interface {
	// GrowthBytes returns how much data the next commit adds. A small command can add much more than its own size.
	GrowthBytes() int64
	// ReusableBytes returns the free space inside the state's files.
	ReusableBytes() int64
}

// Group tracks the disk usage of one Raft group.
type Group struct {
	manager  *Manager
	host     Host
	drive    *drive.Group
	stateDir string // used only if drive.State is set

	// lastDryRun is the last completed dry run, if any. fits is set from a successful dry run until the real snapshot starts.
	lastDryRun atomic.Pointer[dryRun]
	fits       atomic.Bool
	// seen is the index of the newest snapshot, and seenAt is when a measurement first saw it. Manager.mu guards both.
	seen   uint64
	seenAt time.Time
	// verified is the index of the last snapshot that passed Host.Verify. Only Manager.Reclaim uses it.
	verified uint64
}

// NewGroup returns the Group for g. stateDir is the directory of its on-disk state, if it has one.
func (m *Manager) NewGroup(g *drive.Group, stateDir string, host Host) *Group {
	return &Group{manager: m, host: host, drive: g, stateDir: stateDir}
}

// addTo adds the group to a measurement. The log before a new snapshot counts as free, because a node that is low on space
// compacts it promptly. If it still exists after two intervals it is pinned, and counts as live again.
func (g *Group) addTo(u *usage) {
	d := g.drive
	log := d.RaftLog().Bytes()
	u.live, u.largest = u.live+log, max(u.largest, g.host.PendingSize())
	if d.DiskState != nil {
		u.diskGroups++
		g.addStateTo(u)
		return
	}
	size := g.sizes()
	u.newest, u.largest, u.growth = u.newest+size.newest, max(u.largest, size.newest), u.growth+size.next-size.newest
	if size.index != g.seen {
		g.seen, g.seenAt = size.index, time.Now()
	}
	if time.Since(g.seenAt) < 2*measureInterval {
		u.live, u.covered = u.live-size.covered, u.covered+size.covered
	}
}

// addStateTo adds an on-disk state to a measurement. A MapsState needs no budget for the pages that a commit copies, because
// it adapts its transactions to the free space.
func (g *Group) addStateTo(u *usage) {
	d := g.drive
	growth := 2 * max(0, d.RaftLog().Bytes()-g.logUpTo(d.Applier.PersistedIndex())) // the next commit, whose pages may be half empty
	if s, ok := d.DiskState.(MapsState); ok {
		unlogged := max(0, 2*s.GrowthBytes()-growth)
		growth += unlogged - s.ReusableBytes()
		u.unlogged += min(unlogged, max(0, growth))
		u.hasMaps = true
	}
	u.growth += max(0, growth)
	u.reusable += max(0, -growth)
}

// groupSizes is the disk usage of a group with an in-memory state, in bytes.
type groupSizes struct {
	// index and newest are the index and the size of the newest snapshot. covered is the size of the log up to index.
	index           uint64
	newest, covered int64
	// next estimates the size of the next snapshot, assuming that the state grows by the size of its commands. Deletions become
	// visible only with the next snapshot or dry run.
	next int64
}

func (g *Group) sizes() (size groupSizes) {
	d := g.drive
	if m := d.Snapshots.Newest(); m != nil {
		size.index, size.newest = m.Index, m.Size
	} else if !d.Started.Load() {
		if list := d.Snapshots.Store.List(); len(list) > 0 {
			size.index, size.newest = list[0].Index, list[0].Size
		}
	}
	log := d.RaftLog().Bytes()
	size.covered = min(log, g.logUpTo(size.index))
	base, added := size.newest, log-size.covered
	if c := g.lastDryRun.Load(); c != nil && c.index > size.index {
		// Without the margin of snapshotFileSize, which the other estimate lacks too. It would count as sudden growth, and could
		// use up the space for the deletes that make the snapshot fit.
		base, added = c.stream+pageOverhead(c.stream), max(0, log-c.log)
	}
	size.next = base + added + pageOverhead(added)
	return size
}

// snapshotFileSize returns a little more than the size of the file for a stream of that many bytes. The last transaction may copy
// one leaf, whose old pages stay in the file.
func snapshotFileSize(stream int64) int64 {
	return stream + pageOverhead(stream) + min(stream, 512<<10) + 64<<10
}

// pageOverhead bounds the bytes that bbolt's headers and branch pages add to a part of a snapshot.
func pageOverhead(stream int64) int64 { return stream / 32 }

// logUpTo estimates the bytes of the group's log up to index from the number of entries.
func (g *Group) logUpTo(index uint64) int64 {
	log := g.drive.RaftLog()
	first, last := log.FirstIndex(), log.LastIndex()
	if index = min(index, last); index < first {
		return 0
	}
	return int64(float64(log.Bytes()) * float64(index-first+1) / float64(last-first+1))
}

// CheckFits returns an error that matches drive.ErrDiskFull if the snapshot directory has less than size bytes free.
func (g *Group) CheckFits(size int64) error {
	o := &g.manager.options
	if disk, ok := o.SpaceOf(o.SnapDir); ok && size > disk.Free {
		return fmt.Errorf("%w: the snapshot needs %.1f MiB in %s, and %.1f MiB are free", drive.ErrDiskFull, float64(size)/(1<<20),
			o.SnapDir, float64(disk.Free)/(1<<20))
	}
	return nil
}

// PlanSnapshot decides how to write the snapshot at index. It returns nil if the file may be written, and a writer for a dry run if
// the file might not fit. It fails if a dry run of the same state has shown that the file does not fit.
//
// A snapshot that does not fit would fill the disk before it fails, which affects the WAL and other processes. Its size is known
// only after the state machine has written it, hence the dry run.
func (g *Group) PlanSnapshot(index uint64) (drive.SnapshotWriter, error) {
	size := g.sizes().next
	if g.drive.DiskState != nil {
		size = DirSize(g.stateDir)
	}
	switch last := g.lastDryRun.Load(); {
	case last != nil && last.index == index:
		if err := g.CheckFits(last.size); err != nil {
			return nil, err
		}
	case !g.fits.Swap(false) && g.CheckFits(size) != nil:
		return &dryRun{group: g, index: index, log: g.drive.RaftLog().Bytes()}, nil
	}
	g.fits.Store(false)
	return nil, nil
}

// dryRun is a drive.SnapshotWriter that only counts bytes. It is immutable after Commit.
type dryRun struct {
	group  *Group
	index  uint64
	stream int64 // the bytes written
	size   int64 // the estimated file size, which Commit sets
	log    int64 // the size of the group's log when the dry run started
}

func (r *dryRun) Write(p []byte) (int, error) {
	r.stream += int64(len(p))
	return len(p), nil
}

func (r *dryRun) SyncIncrementally() {}

func (r *dryRun) Abort() error { return nil }

// Commit records the size. It returns drive.ErrDryRun if the snapshot fits.
func (r *dryRun) Commit() (snap.Manifest, error) {
	r.size = snapshotFileSize(r.stream)
	r.group.lastDryRun.Store(r)
	if err := r.group.CheckFits(r.size); err != nil {
		return snap.Manifest{}, err
	}
	r.group.fits.Store(true)
	return snap.Manifest{}, drive.ErrDryRun
}
