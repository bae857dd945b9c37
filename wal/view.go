package wal

import (
	"cmp"
	"errors"
)

// View reads a log as [Inspect] does, and calls see with one group, which is readable until see returns. A
// corrupt group ends before its hole; see [Group.Corruption]. View changes nothing. Use it only on the log of a
// stopped node: a running node may remove the entries that see reads.
func View(o InspectOptions, group uint64, see func(*Group) error) error {
	n, err := startInspection(o)
	if err != nil {
		return err
	}
	if err = n.run(); err == nil {
		err = see(n.log.Group(group))
	}
	return cmp.Or(err, n.close())
}

// ViewStopped is [View] for all groups at once, by id. snapshots has the meaning of Options.Snapshots. It holds
// the log's lock until see returns, so that no node starts meanwhile, and returns [ErrLocked] if one is
// running.
func ViewStopped(o InspectOptions, snapshots func(group uint64) []Mark,
	see func(id Identity, groups map[uint64]*Group) error) error {
	lock, err := Lock(o.FS, o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(viewAll(o, snapshots, see), lock.Close())
}

func viewAll(o InspectOptions, snapshots func(group uint64) []Mark,
	see func(id Identity, groups map[uint64]*Group) error) error {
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
		err = see(n.identity, groups)
	}
	return cmp.Or(err, n.close())
}
