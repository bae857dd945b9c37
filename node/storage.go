package node

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// The parts of a data directory, besides stateDir. The files of an ended life are kept in NAME.ended, or
// in NAME/ended if NAME cannot be renamed.
const (
	walDir  = "wal"
	snapDir = "snap"
	ended   = "ended"
)

// openStorage opens the snapshots and the log. If the log is gone or unreadable and other members may
// have the data, an empty log in memory stands in for it, and renewal.lostLog says why.
func (n *Node) openStorage() (log *wal.Log, err error) {
	// Leave a directory untouched if a restore or recovery of it is unfinished.
	if _, err := generation.Read(n.options.Dir); err != nil {
		return nil, err
	}
	if err := n.checkUnlocked(); err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	if n.snaps, err = snap.Open(n.path(snapDir), snap.Options{Logger: n.log}); err != nil {
		return nil, fmt.Errorf("open the snapshots: %w", err)
	}
	if log, err = n.openLog(); errors.Is(err, wal.ErrDiskFull) && n.removeUnfinished() {
		log, err = n.openLog()
	}
	damage, isDamage := errors.AsType[*wal.DamageError](err)
	switch isLost := errors.Is(err, wal.ErrMissing) || isDamage && damage.Group == 0; {
	case err == nil:
		// This process holds the log's lock now, so the writer of unfinished snapshots is gone.
		if err = n.snaps.RemoveUnfinished(); err != nil {
			err = errors.Join(err, log.Close())
		}
	case isLost && n.hasPeers():
		n.renewal.lostLog = err
		if n.renewal.lock, err = wal.Lock(vfs.OS{}, n.path(walDir)); err == nil {
			log, err = wal.Open(wal.Options{FS: vfs.NewMem(), Dir: walDir, SegmentBytes: 4 << 10,
				Identity: wal.Identity{ClusterID: n.options.ClusterID, NodeID: n.options.ID}})
		}
	case isLost:
		err = fmt.Errorf("open the log: %w: put it back; if it is lost, so is what this node has stored since its newest snapshot: "+
			"no other member is configured", err)
	case isDamage: // only without peers: a node that has peers starts and asks them
		err = fmt.Errorf("open the log: %w", drive.OnlyVoterError(err))
	default:
		err = fmt.Errorf("open the log: %w", err)
	}
	if isDamage || errors.Is(err, wal.ErrMissing) {
		err = n.withLookalikes(err)
	}
	if check := n.options.CheckStorage; err == nil && check != nil {
		if err = check(log, n.snaps); err != nil {
			err = errors.Join(err, log.Close())
		}
	}
	if err != nil {
		return nil, errors.Join(err, n.renewal.unlock(), n.snaps.Close())
	}
	return log, nil
}

// withLookalikes adds to an error about the log the files that may hold what it lacks. err may be nil.
func (n *Node) withLookalikes(err error) error {
	if files := wal.Lookalikes(n.options.logFS, n.path(walDir)); err != nil && files != "" {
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

// Storage returns the log and the snapshots of all groups, for reading only. The node goes on changing them.
func (n *Node) Storage() (*wal.Log, *snap.Store) { return n.wal(), n.snaps }

// openLog opens the log, whichever life of this member it belongs to.
func (n *Node) openLog() (*wal.Log, error) {
	o := n.logOptions(n.options.ID, 0)
	// Do not create a log beside existing snapshots or states: once it was long enough, it would be
	// mistaken for theirs.
	o.Existing = len(n.snaps.Groups()) > 0 || n.hasStates() || n.hasEndedLog()
	log, err := wal.Open(o)
	if e, ok := errors.AsType[*wal.IdentityError](err); ok {
		if !lifeid.Same(e.Found.NodeID, n.options.ID) || e.Found.ClusterID != n.options.ClusterID {
			e.Found.NodeID = lifeid.Member(e.Found.NodeID)
			return nil, e
		}
		o.Identity.NodeID = e.Found.NodeID
		log, err = wal.Open(o)
	}
	if damage, ok := errors.AsType[*wal.DamageError](err); ok && drive.IsOwnFence(damage) {
		o.Repair = true
		log, err = wal.Open(o)
	}
	if err != nil || !lifeid.IsLater(o.Identity.NodeID) || len(log.Groups()) > 0 || len(n.snaps.Groups()) > 0 || n.hasEndedLog() {
		return log, err
	}
	// This later life has stored nothing, so go back to the first life. The node may have heard of a
	// cluster only because its file named wrong addresses, and a later life would never found the right
	// cluster.
	if err := errors.Join(log.Close(), n.discardLog()); err != nil {
		return nil, err
	}
	return wal.Open(n.logOptions(n.options.ID, 0))
}

// logOptions returns the options for the log of the life id. If incarnation is 0 and the log is new, a
// random one is chosen.
func (n *Node) logOptions(id, incarnation uint64) wal.Options {
	return wal.Options{
		FS:           n.options.logFS,
		Now:          n.options.logClock,
		Dir:          n.path(walDir),
		Identity:     wal.Identity{ClusterID: n.options.ClusterID, NodeID: id, Incarnation: incarnation},
		SegmentBytes: n.options.SegmentBytes,
		CacheBytes:   n.options.CacheBytes,
		Repair:       n.hasPeers(),
		// The life is over then (drive.Node.BeginLife), and an operator may still put the missing files back.
		KeepIfEndLost: true,
		Snapshots:     n.intactSnapshots,
		Unreadable: func(group uint64) {
			if g := n.driven(group); g != nil {
				g.GiveUpLog()
			}
		},
		Logger: n.log,
	}
}

// intactSnapshots reads all snapshots of a group, and returns the positions of the undamaged ones.
func (n *Node) intactSnapshots(group uint64) (ends []wal.Mark) {
	for _, m := range n.snaps.List(group) {
		r, err := n.snaps.Load(group, m.Index)
		if err == nil {
			err = r.Close()
		}
		if err == nil {
			ends = append(ends, wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState})
		}
	}
	return ends
}

func (n *Node) path(part string) string { return filepath.Join(n.options.Dir, part) }

// endedPaths returns the two places where a part of the data directory is kept after its life has ended.
func (n *Node) endedPaths(part string) (beside, inside string) {
	return n.path(part + "." + ended), filepath.Join(n.path(part), ended)
}

func (n *Node) hasEndedLog() bool {
	beside, inside := n.endedPaths(walDir)
	return slices.ContainsFunc([]string{beside, inside, inside + ".part"}, func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	})
}

func (n *Node) removeEnded(part string) error {
	beside, inside := n.endedPaths(part)
	return errors.Join(os.RemoveAll(beside), os.RemoveAll(inside))
}

// discardLog removes a closed, empty log.
func (n *Node) discardLog() error {
	if err := n.putAside(walDir); err != nil {
		return err
	}
	return errors.Join(n.removeEnded(walDir), vfs.OS{}.SyncDir(n.options.Dir))
}

// putAside moves the files of a part of the data directory aside, replacing those that were put aside
// before. It does nothing if the part is empty. Usually this is one rename. If the part is on a disk of
// its own the files move one by one, and a crash leaves some behind, so that the log reads as damaged.
func (n *Node) putAside(part string) error {
	dir, files := n.path(part), vfs.OS{}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasPrefix(e.Name(), ended) || e.Name() == "lock" || e.Name() == "lost+found"
	})
	if len(entries) == 0 {
		return nil
	}
	beside, inside := n.endedPaths(part)
	if err := n.removeEnded(part); err != nil {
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
