package wal

import "cmp"

// View reads a log as [Inspect] does, and calls see with one group, which is readable until see returns. A
// damaged group ends before its hole; see [Group.Damage]. View changes nothing. Use it only on the log of a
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
