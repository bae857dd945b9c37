package drive

// DefaultSnapshotEntries is the default of Options.SnapshotEntries. With this value only, the threshold grows with the state.
const DefaultSnapshotEntries = 10_000

// paddingBytes is the multiple to which the WAL pads a write. An entry that is written alone occupies up to about that much more
// than its size.
const paddingBytes = 512

// snapshotEntries returns the number of entries in a snapshot interval.
//
// With a fixed number, small writes would rewrite a large state again and again. So the default waits until the padded entries
// could be as large as the last snapshot. They must still fit into Options.SnapshotBytes, from which operators size their disks.
// An on-disk state takes no periodic snapshots, so its interval is fixed.
func (a *Applier) snapshotEntries() uint64 {
	g := a.group
	o, last := &g.Node.Options, g.Snapshots.Newest()
	if o.SnapshotEntries != DefaultSnapshotEntries || g.DiskState != nil || last == nil {
		return o.SnapshotEntries
	}

	meanEntryBytes := a.bytesSince / int64(max(1, a.entriesSince))
	return max(o.SnapshotEntries, uint64(min(last.Size, o.SnapshotBytes)/(meanEntryBytes+paddingBytes)))
}
