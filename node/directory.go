package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/connectraft/connect/internal/raft/diskspace"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// The WAL and the snapshots are subdirectories of the data directory, like stateDir. When a replica is retired, each subdirectory
// NAME is renamed to NAME.ended. If NAME cannot be renamed, for example because it is a mount point, its files move to NAME/ended.
const (
	walDir      = "wal"
	snapDir     = "snap"
	retiredName = diskspace.RetiredDir
)

// deletedWALDir is the name of an empty WAL while it is being deleted. It differs from the name of a retired WAL, whose presence
// shows that the node had data and must not bootstrap a new cluster.
const deletedWALDir = "wal.deleted"

// directory implements drive.Directory. OpenLog is in start.go.
type directory struct {
	node *Node
	// exclusive is write-locked during a drive.WriteDisk request, which may replace the WAL. It is read-locked while a group
	// starts or reads the WAL for a peer.
	exclusive sync.RWMutex
	// lock is the file lock on the WAL directory. It is set only while an in-memory placeholder replaces the WAL.
	lock io.Closer
}

var _ drive.Directory = (*directory)(nil)

func (d *directory) OpenPlaceholder(owner wal.Identity) (log *wal.Log, err error) {
	if d.lock, err = wal.Lock(vfs.OS{}, d.node.path(walDir)); err != nil {
		return nil, err
	}
	return wal.Open(wal.Options{FS: new(vfs.Scratch), Dir: walDir, SegmentBytes: 4 << 10, Identity: owner})
}

// unlock releases the lock that OpenPlaceholder has taken, if any.
func (d *directory) unlock() (err error) {
	if d.lock != nil {
		err, d.lock = d.lock.Close(), nil
	}
	return err
}

func (d *directory) Contents() drive.Contents {
	n := d.node
	sibling, nested := n.retiredPaths(walDir)
	return drive.Contents{Snapshots: n.snaps.Groups(), States: n.statesOnDisk(),
		HasRetiredLog: slices.ContainsFunc([]string{sibling, nested, nested + ".part"}, exists)}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// RetireLog moves the closed WAL aside. It can be repeated after a crash.
func (d *directory) RetireLog() error {
	if err := d.unlock(); err != nil {
		return err
	}
	n := d.node
	entries, err := n.filesOf(walDir)
	if err != nil || len(entries) == 0 {
		return err
	}
	mayHaveEntries := func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), "superblock.") }
	_, nested := n.retiredPaths(walDir)
	// After an interrupted moveAside, the remaining superblocks belong to the old WAL and must be moved too.
	isHalfMoved := exists(nested + ".part")
	if d.Contents().HasRetiredLog && !isHalfMoved && !slices.ContainsFunc(entries, mayHaveEntries) {
		// A WAL reset crashed while creating the new WAL. Delete that WAL, and keep the one already retired.
		return n.removeFiles(walDir)
	}
	// Delete the snapshots and states of an earlier retirement, which do not match this WAL.
	return errors.Join(n.removeRetired(snapDir), n.removeRetired(stateDir), n.moveAside(walDir))
}

// DeleteLog renames the WAL before deleting it, so that a crash cannot leave a partial WAL; OpenLog then finishes the deletion.
// A mount point or a symbolic link is emptied in place.
func (d *directory) DeleteLog() error {
	if err := d.unlock(); err != nil {
		return err
	}
	dir, deleted, files := d.node.path(walDir), d.node.path(deletedWALDir), vfs.OS{}
	if !renameDir(dir, deleted) {
		return d.node.removeFiles(walDir)
	}
	if err := files.SyncName(deleted); err != nil {
		return err
	}
	return errors.Join(files.MkdirAll(dir), os.RemoveAll(deleted))
}

// RetireSnapshots moves the snapshots and the on-disk states aside.
func (d *directory) RetireSnapshots() (err error) {
	n := d.node
	for _, g := range n.Groups() {
		isEmpty := g.state != nil && g.state.opened && !g.drive.HasState()
		err = errors.Join(err, g.closeState())
		// An empty state may have been created after a crash, and must not overwrite the state retired before the crash.
		if isEmpty {
			err = errors.Join(err, os.RemoveAll(n.statePath(g.id)))
		}
	}
	if err = errors.Join(err, n.moveAside(snapDir), n.moveAside(stateDir)); err != nil {
		return err
	}
	for _, id := range slices.Concat(n.snaps.Groups(), private.Of(n.snaps).PartialGroups()) {
		err = errors.Join(err, n.snaps.RemoveGroup(id)) // drops the moved files from the store's index
	}
	return err
}

func (d *directory) Generation() (generation.ID, error) { return generation.Read(d.node.options.Dir) }

func (d *directory) SetGeneration(g generation.ID) error {
	if stored, err := d.Generation(); err != nil || stored == g {
		return err
	}
	return generation.Write(d.node.options.Dir, g)
}

func (d *directory) Origin(incarnation uint64) string {
	return generation.ReadOrigin(d.node.options.logFS, d.node.path(walDir), incarnation)
}

func (n *Node) path(subdir string) string { return filepath.Join(n.options.Dir, subdir) }

// retiredPaths returns the two possible locations of a retired subdirectory.
func (n *Node) retiredPaths(subdir string) (sibling, nested string) {
	return n.path(subdir + "." + retiredName), filepath.Join(n.path(subdir), retiredName)
}

func (n *Node) removeRetired(subdir string) error {
	sibling, nested := n.retiredPaths(subdir)
	return errors.Join(os.RemoveAll(sibling), os.RemoveAll(nested))
}

// filesOf lists the data files in a subdirectory.
func (n *Node) filesOf(subdir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(n.path(subdir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasPrefix(e.Name(), retiredName) || e.Name() == "lock" || e.Name() == "lost+found"
	}), err
}

// removeFiles durably deletes the data files in a subdirectory.
func (n *Node) removeFiles(subdir string) error {
	entries, err := n.filesOf(subdir)
	if err != nil || len(entries) == 0 {
		return err
	}
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(n.path(subdir), e.Name())))
	}
	return errors.Join(err, vfs.OS{}.SyncDir(n.path(subdir)))
}

// renameDir renames a directory, and reports whether it did. It does not rename a symbolic link or a mount point.
func renameDir(from, to string) bool {
	info, err := os.Lstat(from)
	return err == nil && info.IsDir() && os.Rename(from, to) == nil
}

// moveAside moves a non-empty subdirectory to its retired location, replacing any files there. Normally this is one atomic
// rename. If the subdirectory is a mount point or a symbolic link, the files are moved individually; after a crash in
// between, the WAL is detected as corrupt.
func (n *Node) moveAside(subdir string) error {
	dir, files := n.path(subdir), vfs.OS{}
	entries, err := n.filesOf(subdir)
	if err != nil || len(entries) == 0 {
		return err
	}
	sibling, nested := n.retiredPaths(subdir)
	if err := n.removeRetired(subdir); err != nil {
		return err
	}
	if renameDir(dir, sibling) {
		return errors.Join(files.SyncName(sibling), files.MkdirAll(dir))
	}
	moving := nested + ".part" // after a crash the next call moves the rest
	if err := files.MkdirAll(moving); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(dir, e.Name()), filepath.Join(moving, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(files.SyncDir(moving), os.Rename(moving, nested), files.SyncDir(dir))
}

func (n *Node) closeStorage() error {
	return errors.Join(n.snaps.Close(), n.wal().Close(), n.directory.unlock())
}

// explainOpenError adds advice to an error from opening the WAL. A missing or corrupt WAL is an error only on a node without
// peers.
func (n *Node) explainOpenError(err error) error {
	corruption, isCorrupt := errors.AsType[*wal.CorruptionError](err)
	switch {
	case errors.Is(err, wal.ErrMissing), isCorrupt && corruption.Group == 0:
		return n.withStrayFiles(fmt.Errorf("open the log: %w: restore the WAL files; without them, all writes since this node's "+
			"newest snapshot are lost, because no other member is configured", err))
	case isCorrupt:
		return n.withStrayFiles(fmt.Errorf("open the log: %w", drive.OnlyVoterError(err)))
	}
	return fmt.Errorf("open the log: %w", err)
}

// withStrayFiles extends a WAL error with the names of unexpected files that may contain the missing data. err may be nil.
func (n *Node) withStrayFiles(err error) error {
	if files := private.Static[wal.Log]().DescribeStrayFiles(n.options.logFS, n.path(walDir)); err != nil && files != "" {
		return errcode.SegmentsRenamed.Errorf("%w; %s", err, files)
	}
	return err
}

// removeUnfinished frees space for the WAL by removing the incomplete snapshots of an earlier process. It reports success.
func (n *Node) removeUnfinished() bool {
	lock, err := wal.Lock(vfs.OS{}, n.path(walDir))
	if err != nil {
		return false
	}
	for _, group := range private.Of(n.snaps).PartialGroups() {
		n.snaps.RemovePartials(group, math.MaxUint64)
	}
	return errors.Join(n.snaps.RemoveUnfinished(), lock.Close()) == nil
}

// checkUnlocked returns wal.ErrLocked if another process is using the data directory. Snapshots are listed before the WAL is
// locked, so without this check the list could miss the last snapshot of an exiting process.
func (n *Node) checkUnlocked() error {
	lock, err := wal.Lock(vfs.OS{}, n.path(walDir))
	switch {
	case err == nil:
		return lock.Close()
	case errors.Is(err, wal.ErrLocked):
		return err
	}
	return nil // the WAL does not exist yet, or wal.Open will report the error
}

// Storage returns the WAL and the snapshot store. The caller must only read them; the node modifies them concurrently.
func (n *privateNode) Storage() (*wal.Log, *snap.Store) { return n.public().wal(), n.snaps }

// intactSnapshots verifies all snapshots of a group, and returns the log positions of the intact ones.
func (n *Node) intactSnapshots(group uint64) (marks []wal.Mark) {
	for _, m := range n.snaps.List(group) {
		if n.verifySnapshot(group, m.Index) == nil {
			marks = append(marks, wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState})
		}
	}
	return marks
}
