package recovery

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// copyGroup replaces the target's snapshot, on-disk state and log for a group with the best survivor's. The
// target's own log was a prefix of that log, or was never committed.
func (t *target) copyGroup(c *Choice) error {
	from := c.Best.Groups[c.Group]
	if from.base != nil {
		if err := t.copySnapshot(c.Best.Dir, from); err != nil {
			return err
		}
	}
	return offline.ViewStopped(c.Best.Dir, func(_ wal.Identity, groups map[uint64]*wal.Group, _ offline.Snapshots) error {
		if err := t.copyState(diskstate.Locate(c.Best.Dir, c.Group, groups[c.Group].Mark().Index), c.Group); err != nil {
			return err
		}
		if from.ahead != nil {
			return t.resetLog(c.Group, from.ahead)
		}
		from.repeatSkip(groups[c.Group])
		return t.copyLog(c.Group, groups[c.Group], from)
	})
}

func (t *target) copyLog(group uint64, log *wal.Group, from *Group) error {
	mark, last := log.Mark(), log.LastIndex()
	mark.ConfState = cmp.Or(mark.ConfState, from.assumedFirst)
	state := t.log.Group(group).State()
	if theirs := log.State(); theirs.Term > state.Term {
		state.Term, state.Vote = theirs.Term, 0
	}
	state.Commit = mark.Index
	// The target may have truncated its log further, and the start of a log cannot move back.
	if err := t.log.RemoveGroup(group); err != nil {
		return err
	}
	update := wal.Update{Group: group, State: &state, Mark: &mark}
	if err := t.log.Append([]wal.Update{update}, false); err != nil {
		return err
	}
	for next := mark.Index + 1; next <= last; {
		entries, err := log.Entries(next, last+1, offline.BatchBytes)
		if err == nil {
			err = t.log.Append([]wal.Update{{Group: group, Entries: entries}}, false)
		}
		if err != nil {
			return err
		}
		next += uint64(len(entries))
	}
	return nil
}

func (t *target) copySnapshot(dir string, from *Group) error {
	store, err := offline.ReadSnapshots(dir)
	if err != nil {
		return err
	}
	file, err := store.Store.OpenFile(from.base.Group, from.base.Index)
	if err == nil {
		err = errors.Join(t.snaps.Receive(*from.base, file), file.Close())
	}
	return errors.Join(err, store.Close())
}

// copyState copies the on-disk state, if any, and renames the complete copy into place. The target's old state is kept with the
// suffix that a node uses for an unusable state, replacing any earlier one.
func (t *target) copyState(from string, group uint64) error {
	to := datadir.StatePath(t.Dir, group)
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	files, copied := vfs.OS{}, to+".copied"
	if err := os.RemoveAll(copied); err != nil {
		return err
	}
	if err := files.MkdirAll(copied); err != nil {
		return err
	}
	if err := os.CopyFS(copied, os.DirFS(from)); err != nil {
		return err
	}
	if err := files.SyncTree(copied); err != nil {
		return err
	}
	if err := os.RemoveAll(to + datadir.SetAside); err != nil { // only now that its replacement is durable
		return err
	}
	if err := files.Rename(to, to+datadir.SetAside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := files.Rename(copied, to); err != nil {
		return err
	}
	return files.SyncDir(filepath.Dir(to))
}
