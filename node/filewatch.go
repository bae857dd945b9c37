package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
)

// A file that is deleted while it is open can still be written and synced, so a node whose data directory is deleted gets no
// error until its next start. It therefore looks for the files of its log once per election timeout.
//
// If only older segments are missing, or snapshots, the node takes new snapshots. If the active segment is missing, the node
// behaves as on a full disk: it hands over its leaderships, and refuses commands while it leads. It does not stop, because its
// memory may hold the last copy of the data, and a backup can still save that.
//
// As a follower it keeps acknowledging entries. To raft that is a disk that is lost at the next stop, after which the node begins
// a new replica. If two members of three have lost their logs, the acknowledgements of one are what lets the other rejoin.

// repairPause is how long a node waits before it asks again for the snapshots that replace a deleted segment.
const repairPause = time.Minute

// The snapshots are looked for in every snapshotRounds-th round only, because that takes a system call for each group.
const snapshotRounds = 10

// fileWatch notices what other programs have done to the data directory of a running node.
//
// Invariant: only the goroutine of run writes deleted and denied. Any goroutine may read them, and may set suspect.
type fileWatch struct {
	node    *Node
	deleted atomic.Pointer[string] // the path of the active segment while it is missing
	suspect atomic.Bool            // a snapshot has failed, and its directory has not been found writable since
	denied  atomic.Pointer[error]  // why that directory cannot be written

	// Only run uses these.
	repairing string // the older segment for which snapshots were last requested
	requested time.Time
}

// LogDeleted returns an error if the active WAL segment is missing from the data directory.
func (n *privateNode) LogDeleted() error {
	if file := n.files.deleted.Load(); file != nil {
		return fmt.Errorf("node: the log was deleted or moved while this node was running: %s is missing; do not stop "+
			"the node yet; for the recovery steps, run: connect status", *file)
	}
	return nil
}

// run checks the files until the node closes.
func (w *fileWatch) run() {
	ticker := time.NewTicker(w.node.options.Tick * time.Duration(w.node.options.ElectionTicks))
	defer ticker.Stop()
	for round := 1; w.node.awaitWakeup(ticker.C, nil); round++ {
		if w.checkSegments(); w.deleted.Load() != nil {
			continue
		}
		w.node.logWriter.reclaimFullLog()
		w.checkSnapshotDir()
		if round%snapshotRounds == 0 {
			w.checkSnapshots()
		}
	}
}

func (w *fileWatch) checkSegments() {
	n := w.node
	d, err := private.Of(n.wal()).Deleted()
	switch {
	case err != nil: // such as too many open files, which says nothing about the segments
		return
	case d.Active:
		if w.deleted.Swap(&d.File) == nil {
			n.log.Error("active WAL segment is missing; rejecting writes until the file is restored", "error", private.Of(n).LogDeleted())
		}
		return
	case w.deleted.Swap(nil) != nil:
		n.log.Info("active WAL segment is present again")
	}
	if len(d.Groups) == 0 || d.File == w.repairing && time.Since(w.requested) < repairPause {
		return
	}
	w.repairing, w.requested = d.File, time.Now()
	n.log.Warn("a WAL segment was deleted; taking snapshots to replace it", "file", d.File, "groups", len(d.Groups))
	for _, id := range d.Groups {
		if g := n.driveGroup(id); g != nil {
			g.Snapshots.CompactUnreadableLog()
		}
	}
}

// logRejectsWrites reports whether the log cannot store commands.
func (w *fileWatch) logRejectsWrites() bool { return w.node.wal().Full() || w.deleted.Load() != nil }

// prepareRescue creates the directory for the snapshot of a backup, if it was deleted together with the log. The node does
// not create it earlier, so that a data directory that was only moved can be moved back.
func (w *fileWatch) prepareRescue() error {
	if w.deleted.Load() == nil {
		return nil
	}
	return vfs.OS{}.MkdirAll(w.node.directory.path(datadir.Snap))
}

// SnapshotDirError returns an error if a snapshot has failed and the snapshot directory is still not writable. The
// node continues to serve requests, but cannot compact its log.
func (n *privateNode) SnapshotDirError() error {
	if err := n.files.denied.Load(); err != nil {
		return *err
	}
	return nil
}

// checkSnapshots replaces the newest snapshot of a group if it was deleted: the log may no longer have its entries. A state on
// disk starts without snapshots.
func (w *fileWatch) checkSnapshots() {
	for _, g := range w.node.Groups() {
		s := &g.drive.Snapshots
		if m := s.Newest(); g.state == nil && m != nil && private.Of(w.node.snaps).IsMissing(*m) && s.Newest() == m && !g.drive.Halted.Load() {
			g.log.Warn("the latest snapshot was deleted; taking a new snapshot", "index", m.Index)
			g.drive.Snapshots.CompactUnreadableLog()
		}
	}
}

// checkSnapshotDir tries to create a file among the snapshots, after a snapshot has failed and until that succeeds. It creates
// their directory if that was deleted.
func (w *fileWatch) checkSnapshotDir() {
	n, disk, dir := w.node, vfs.OS{}, w.node.directory.path(datadir.Snap)
	if !w.suspect.Swap(false) {
		return
	}
	n.directory.exclusive.RLock() // a log reset moves the directory
	defer n.directory.exclusive.RUnlock()
	if os.Mkdir(dir, 0o700) == nil {
		_ = disk.SyncName(dir)
	}
	name := filepath.Join(dir, "probe.tmp") // after a crash, the store removes it at the next start
	f, err := disk.OpenFile(name, os.O_RDWR|os.O_CREATE)
	if err == nil {
		_ = errors.Join(f.Close(), disk.Remove(name))
	}
	if err == nil || drive.IsAny(err, vfs.ErrNoSpace, vfs.ErrNoHandles) { // these two pass by themselves
		w.denied.Store(nil)
		return
	}
	err = fmt.Errorf("snapshots cannot be written: %w", n.directory.withOperatorHint(err))
	w.suspect.Store(true)
	if w.denied.Swap(&err) == nil {
		n.log.Error("the log cannot be truncated", "error", err)
	}
}
