package wal

import (
	"cmp"
	"errors"
)

// View reads a log without modifying it, and calls fn with the given group. The group is valid until fn returns. If its
// log has a gap, only the entries before the gap are visible; see [Group.Corruption]. Use View only on a stopped node,
// because a running node may remove entries while fn reads them.
func View(o InspectOptions, group uint64, fn func(*Group) error) error {
	n, err := startInspection(o)
	if err != nil {
		return err
	}
	if err = n.run(); err == nil {
		err = fn(n.log.Group(group))
	}
	return cmp.Or(err, n.close())
}

// ViewStopped is like [View], but passes all groups to fn, keyed by ID. It locks the log until fn returns, and returns
// [ErrLocked] if a node is running. For snapshots, see Options.Snapshots.
func ViewStopped(o InspectOptions, snapshots func(group uint64) []Mark,
	fn func(id Identity, groups map[uint64]*Group) error) error {
	lock, err := Lock(o.FS, o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(viewAll(o, snapshots, fn), lock.Close())
}

func viewAll(o InspectOptions, snapshots func(group uint64) []Mark,
	fn func(id Identity, groups map[uint64]*Group) error) error {
	n, err := startInspection(o)
	if err != nil {
		return err
	}
	n.log.o.Snapshots = snapshots
	if err = n.run(); err == nil {
		groups := map[uint64]*Group{}
		for _, id := range n.log.Groups() {
			groups[id] = n.log.Group(id)
		}
		err = fn(n.identity, groups)
	}
	return cmp.Or(err, n.close())
}
