package wal

import "time"

// Stats describes the log at one moment.
type Stats struct {
	// Segments counts the files that hold frames. DiskBytes is their size plus the size of the preallocated spare
	// segments.
	Segments  int
	DiskBytes int64
	// LiveBytes is the encoded size of all live entries.
	LiveBytes int64
	// Syncs counts the fsyncs of the active segment since Open, and SyncTime is the time spent in them.
	// Rotations counts the switches to a new segment.
	Syncs     uint64
	SyncTime  time.Duration
	Rotations uint64
	// Full is true if the disk has no space for the next segment: see ErrDiskFull.
	Full bool
	// PinnedBy is the ID of the largest group whose first entry is in the oldest segment, or 0 if there is none. To
	// free disk space, snapshot and compact this group first.
	PinnedBy uint64
	Groups   []GroupStats
}

// GroupStats contains the statistics of one group.
type GroupStats struct {
	Group                 uint64
	FirstIndex, LastIndex uint64
	// Bytes is the encoded size of the group's entries.
	Bytes int64
	// Fenced is true if Group.Corruption is not nil.
	Fenced bool
}

// Stats returns the current statistics. Its cost grows with the number of groups, not with the size of the log.
func (l *Log) Stats() Stats {
	st := Stats{Syncs: l.syncs.Load(), SyncTime: time.Duration(l.syncNanos.Load()),
		Rotations: l.rotations.Load(), Full: l.Full()}
	l.segs.RLock()
	st.Segments = len(l.segs.list)
	oldest := uint64(0)
	for i, s := range l.segs.list {
		st.DiskBytes += s.size
		st.LiveBytes += s.live.Load()
		if i == 0 && st.Segments > 1 {
			oldest = s.id
		}
	}
	l.segs.RUnlock()
	st.DiskBytes += l.worker.preparedBytes()
	most := int64(0)
	for _, g := range l.sortedGroups() {
		gs, first, ok := g.stats()
		if !ok {
			continue
		}
		st.Groups = append(st.Groups, gs)
		if oldest != 0 && uint64(first) == oldest && gs.Bytes > most {
			st.PinnedBy, most = gs.Group, gs.Bytes
		}
	}
	return st
}

// stats returns the group's share of Stats and the segment of its first entry; false for a group
// without state.
func (g *Group) stats() (GroupStats, uint32, bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	first := uint32(0)
	if g.index.last > g.index.mark {
		first = g.index.at(g.index.mark + 1).segment
	}
	return GroupStats{Group: g.id, FirstIndex: g.mark.Index + 1, LastIndex: g.visible,
		Bytes: g.bytes.Load(), Fenced: g.fenced}, first, g.sequence != 0
}

// Syncs returns Stats.Syncs and Stats.SyncTime. Unlike Stats it takes no lock, and its cost does not depend on the
// number of groups.
func (l *Log) Syncs() (count uint64, took time.Duration) {
	return l.syncs.Load(), time.Duration(l.syncNanos.Load())
}
