package node

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
)

// A snapshot that does not fit would fill the disk before it fails, at the cost of the log and of other programs. Its size is
// known only when the state machine has written it. So if it may not fit, the state machine first writes to a counter.

// counted is the size of a snapshot that was counted and not stored.
type counted struct {
	index uint64
	size  int64
	log   int64 // the bytes in the group's log at that time
}

// groupSizes is what a group with its state in memory takes on the disk, in bytes.
type groupSizes struct {
	index   uint64 // of the newest snapshot
	newest  int64  // its size
	covered int64  // the log up to index
	// next estimates the next snapshot: the state is taken to grow by the bytes of its commands. Deletes show only in the
	// next snapshot or count.
	next int64
}

func (s *snapshots) sizes() (z groupSizes) {
	d := s.group.drive
	if m := d.Snapshots.Newest(); m != nil {
		z.index, z.newest = m.Index, m.Size
	} else if !d.Started.Load() {
		if list := s.List(); len(list) > 0 {
			z.index, z.newest = list[0].Index, list[0].Size
		}
	}
	log := d.Wal().Bytes()
	z.covered = min(log, s.logUpTo(z.index))
	base, added := z.newest, log-z.covered
	if c := s.counted.Load(); c != nil && c.index > z.index {
		base, added = c.size, max(0, log-c.log)
	}
	z.next = base + added + added/7 // see snapshotFileSize
	return z
}

// snapshotFileSize returns a little more than the size of the file for a stream of that many bytes. The file has about 13 % more
// than the stream, mostly pages that bbolt has freed and cannot reuse.
func snapshotFileSize(stream int64) int64 { return stream + stream/7 + min(stream, 512<<10) + 64<<10 }

// logUpTo estimates the bytes of the group's log up to index from the number of entries.
func (s *snapshots) logUpTo(index uint64) int64 {
	log := s.group.drive.Wal()
	first, last := log.FirstIndex(), log.LastIndex()
	if index = min(index, last); index < first {
		return 0
	}
	return int64(float64(log.Bytes()) * float64(index-first+1) / float64(last-first+1))
}

// checkFits returns an error that matches ErrDiskFull if the disk of the snapshots has less than size bytes free.
func (s *snapshots) checkFits(size int64) error {
	n := s.group.node
	if disk, ok := n.options.spaceOf(n.path(snapDir)); ok && size > disk.Free {
		return fmt.Errorf("%w: the snapshot needs %.1f MiB in %s, and %.1f MiB are free", ErrDiskFull, float64(size)/(1<<20),
			n.path(snapDir), float64(disk.Free)/(1<<20))
	}
	return nil
}

// Create starts a new snapshot file, or a count of its bytes. It fails if this state was counted before and does not fit.
func (s *snapshots) Create(meta snap.Meta) (drive.SnapshotWriter, error) {
	g := s.group
	size := s.sizes().next
	if g.state != nil {
		size = filesSize(g.state.dir)
	}
	switch c := s.counted.Load(); {
	case c != nil && c.index == meta.Index:
		if err := s.checkFits(c.size); err != nil {
			return nil, err
		}
	case !s.fits.Swap(false) && s.checkFits(size) != nil:
		return &counter{snapshots: s, counted: counted{index: meta.Index, log: g.drive.Wal().Bytes()}}, nil
	}
	s.fits.Store(false)
	w, err := s.store().Create(meta)
	if err != nil {
		return nil, err
	}
	return snapshotWriter{w}, nil
}

// counter is a SnapshotWriter that stores nothing.
type counter struct {
	snapshots *snapshots
	counted
}

func (c *counter) Write(p []byte) (int, error) {
	c.size += int64(len(p))
	return len(p), nil
}

func (c *counter) IsDryRun() bool { return true }

func (c *counter) Abort() error { return nil }

// Commit records the size. It fails if the snapshot does not fit.
func (c *counter) Commit() (snap.Manifest, error) {
	s := c.snapshots
	c.size = snapshotFileSize(c.size)
	s.counted.Store(&c.counted)
	if err := s.checkFits(c.size); err != nil {
		return snap.Manifest{}, err
	}
	s.fits.Store(true)
	return snap.Manifest{}, nil
}

// snapshotWriter makes the errors of a full disk match ErrDiskFull.
type snapshotWriter struct{ *snap.Writer }

func (w snapshotWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	return n, asDiskFull(err)
}

func (w snapshotWriter) IsDryRun() bool { return false }

func (w snapshotWriter) Commit() (snap.Manifest, error) {
	m, err := w.Writer.Commit()
	return m, asDiskFull(err)
}

func asDiskFull(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return err
}

// awaitLog waits while the log hangs or has no room. Meanwhile snapshots from a leader cannot be restored, and would pile up.
func (n *Node) awaitLog(ctx context.Context) error {
	for d := &n.drive.Disk; d.Stalled.Load() || d.Stopped(); {
		select {
		case <-time.After(n.options.Tick):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// awaited returns the size of a snapshot that the group needs from a peer and could not store; 0 if there is none.
func (s *snapshots) awaited() int64 {
	if u := s.unstored.Load(); u != nil && s.group.drive.Applier.Applied() < u.index {
		return u.size
	}
	return 0
}
