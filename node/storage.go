package node

import (
	"errors"
	"fmt"
	"math"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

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
