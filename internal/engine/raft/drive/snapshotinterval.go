package drive

import "cmp"

// automaticEntriesMin is the shortest snapshot interval if Options.SnapshotEntries is zero.
const automaticEntriesMin = 10_000

// paddingBytes is the multiple to which the WAL pads a write. An entry that is written alone occupies up to about that much more
// than its size.
const paddingBytes = 512

// snapshotEntries returns the number of entries in a snapshot interval.
//
// With a fixed number, small writes would rewrite a large state again and again. So the automatic interval lasts until the padded entries
// could be as large as the last snapshot. They must still fit into Options.SnapshotBytes, from which operators size their disks.
// An on-disk state takes no periodic snapshots, so its interval is fixed.
func (a *Applier) snapshotEntries() uint64 {
	g := a.group
	o, last := &g.Node.Options, g.Snapshots.Newest()
	if o.SnapshotEntries != 0 || g.DiskState != nil || last == nil {
		return cmp.Or(o.SnapshotEntries, automaticEntriesMin)
	}

	meanEntryBytes := a.bytesSince / int64(max(1, a.entriesSince))
	return max(automaticEntriesMin, uint64(min(last.Size, o.SnapshotBytes)/(meanEntryBytes+paddingBytes)))
}
