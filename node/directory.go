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
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// The parts of a data directory, besides stateDir. The files of a retired replica are kept in NAME.ended, or in NAME/ended if NAME
// cannot be renamed.
const (
	walDir      = "wal"
	snapDir     = "snap"
	retiredName = diskspace.RetiredDir
)

// directory is the data directory, as package drive sees it.
type directory struct {
	node *Node
	// exclusive is held for writing during a drive.WriteDisk request, and for reading while a group starts or reads the log.
	exclusive sync.RWMutex
	// lock is that of the log's directory, while a placeholder is used instead of the log.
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
	beside, inside := n.retiredPaths(walDir)
	return drive.Contents{Snapshots: n.snaps.Groups(), States: n.statesOnDisk(),
		HasRetiredLog: slices.ContainsFunc([]string{beside, inside, inside + ".part"}, exists)}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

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
	_, inside := n.retiredPaths(walDir)
	isHalfMoved := exists(inside + ".part") // then the superblocks are the old log's, and moveAside moves them too
	if d.Contents().HasRetiredLog && !isHalfMoved && !slices.ContainsFunc(entries, mayHaveEntries) {
		// A reset was interrupted while it created the new log. Keep the log that it has retired.
		for _, e := range entries {
			err = errors.Join(err, os.Remove(filepath.Join(n.path(walDir), e.Name())))
		}
		return err
	}
	// Snapshots that were retired with an earlier log must not be taken for those of this one.
	return errors.Join(n.removeRetired(snapDir), n.removeRetired(stateDir), n.moveAside(walDir))
}

// DeleteLog renames the log first, so that a crash does not leave a part of it.
func (d *directory) DeleteLog() error {
	if err := errors.Join(d.unlock(), d.node.moveAside(walDir)); err != nil {
		return err
	}
	return errors.Join(d.node.removeRetired(walDir), vfs.OS{}.SyncDir(d.node.options.Dir))
}

func (d *directory) RetireSnapshots() (err error) {
	n := d.node
	for _, g := range n.Groups() {
		isEmpty := g.state != nil && g.state.opened && !g.drive.HasState()
		err = errors.Join(err, g.closeState())
		if isEmpty { // this run may have created it, and it must not replace a state that was retired before a crash
			err = errors.Join(err, os.RemoveAll(n.statePath(g.id)))
		}
	}
	if err = errors.Join(err, n.moveAside(snapDir), n.moveAside(stateDir)); err != nil {
		return err
	}
	for _, id := range slices.Concat(n.snaps.Groups(), n.snaps.PartialGroups()) {
		err = errors.Join(err, n.snaps.RemoveGroup(id)) // the store forgets the files that have moved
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

func (n *Node) path(part string) string { return filepath.Join(n.options.Dir, part) }

// retiredPaths returns the two places where a part of the data directory is kept after its replica was retired.
func (n *Node) retiredPaths(part string) (beside, inside string) {
	return n.path(part + "." + retiredName), filepath.Join(n.path(part), retiredName)
}

func (n *Node) removeRetired(part string) error {
	beside, inside := n.retiredPaths(part)
	return errors.Join(os.RemoveAll(beside), os.RemoveAll(inside))
}

// filesOf returns the files with data in a part of the data directory.
func (n *Node) filesOf(part string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(n.path(part))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasPrefix(e.Name(), retiredName) || e.Name() == "lock" || e.Name() == "lost+found"
	}), err
}

// moveAside moves the files of a part of the data directory aside, replacing those that were put aside
// before. It does nothing if the part is empty. Usually this is one rename. If the part is on a disk of
// its own the files move one by one, and a crash leaves some behind, so that the log reads as damaged.
func (n *Node) moveAside(part string) error {
	dir, files := n.path(part), vfs.OS{}
	entries, err := n.filesOf(part)
	if err != nil || len(entries) == 0 {
		return err
	}
	beside, inside := n.retiredPaths(part)
	if err := n.removeRetired(part); err != nil {
		return err
	}
	if info, err := os.Lstat(dir); err == nil && info.IsDir() && os.Rename(dir, beside) == nil {
		return errors.Join(files.SyncName(beside), files.MkdirAll(dir))
	}
	moving := inside + ".part" // after a crash the next call moves the rest
	if err := files.MkdirAll(moving); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(dir, e.Name()), filepath.Join(moving, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(files.SyncDir(moving), os.Rename(moving, inside), files.SyncDir(dir))
}

func (n *Node) closeStorage() error {
	return errors.Join(n.snaps.Close(), n.wal().Close(), n.directory.unlock())
}

// explainOpenError says what it means that the log cannot be opened. A missing or corrupted log is an error only without peers.
func (n *Node) explainOpenError(err error) error {
	damage, isDamage := errors.AsType[*wal.CorruptionError](err)
	switch {
	case errors.Is(err, wal.ErrMissing), isDamage && damage.Group == 0:
		return n.withStrayFiles(fmt.Errorf("open the log: %w: put it back; if it is lost, so is what this node has stored since its "+
			"newest snapshot: no other member is configured", err))
	case isDamage:
		return n.withStrayFiles(fmt.Errorf("open the log: %w", drive.OnlyVoterError(err)))
	}
	return fmt.Errorf("open the log: %w", err)
}

// withStrayFiles adds to an error about the log the files that may hold what it lacks. err may be nil.
func (n *Node) withStrayFiles(err error) error {
	if files := wal.DescribeStrayFiles(n.options.logFS, n.path(walDir)); err != nil && files != "" {
		return fmt.Errorf("%w; %s", err, files)
	}
	return err
}

// removeUnfinished makes room for the log by removing the snapshots that an earlier process was writing or receiving. It reports
// whether that has worked.
func (n *Node) removeUnfinished() bool {
	lock, err := wal.Lock(vfs.OS{}, n.path(walDir))
	if err != nil {
		return false
	}
	for _, group := range n.snaps.PartialGroups() {
		n.snaps.RemovePartials(group, math.MaxUint64)
	}
	return errors.Join(n.snaps.RemoveUnfinished(), lock.Close()) == nil
}

// checkUnlocked returns wal.ErrLocked while another process uses the data directory. The snapshots are listed before
// the log is locked, so a list from before that process has ended could lack its last snapshot.
func (n *Node) checkUnlocked() error {
	lock, err := wal.Lock(vfs.OS{}, n.path(walDir))
	switch {
	case err == nil:
		return lock.Close()
	case errors.Is(err, wal.ErrLocked):
		return err
	}
	return nil // there is no log yet, or wal.Open reports the error
}

// Storage returns the log and the snapshots of all groups, for reading only. The node continues changing them.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (n *Node) Storage() (*wal.Log, *snap.Store) { return n.wal(), n.snaps }

// intactSnapshots reads all snapshots of a group, and returns the positions of the undamaged ones.
func (n *Node) intactSnapshots(group uint64) (ends []wal.Mark) {
	for _, m := range n.snaps.List(group) {
		if n.verifySnapshot(group, m.Index) == nil {
			ends = append(ends, wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState})
		}
	}
	return ends
}
