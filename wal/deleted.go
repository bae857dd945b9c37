package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
)

// Deletion describes segments that were deleted or moved while the log was open. The log keeps reading and writing them
// through its open files, but the next Open will not find them.
type Deletion struct {
	// File is the path of the newest such segment, "" if there is none.
	File string
	// Active says that appends go to that segment, so they are not durable.
	Active bool
	// Groups have entries in that segment or an earlier one. Unless it is active, the log is whole again once these groups
	// have compacted those entries.
	Groups []uint64
}

// Deleted lists the directory of the log, and reports the segments that are missing there. It does not block appends.
func (l *Log) Deleted() (d Deletion, err error) {
	before := l.segmentIDs()
	names, err := l.o.FS.List(l.o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d, fmt.Errorf("wal: list %s: %w", l.o.Dir, err)
	}
	// A segment gets its name before it joins the chain, and loses it after it has left. So the listing must have those
	// that were in the chain both before and after it.
	after, newest := l.segmentIDs(), uint64(0)
	for _, id := range before {
		_, isListed := slices.BinarySearch(names, segmentName(id))
		if _, stays := slices.BinarySearch(after, id); stays && !isListed {
			newest = id
		}
	}
	if newest == 0 {
		return d, nil
	}
	d.File, d.Active = filepath.Join(l.o.Dir, segmentName(newest)), newest == before[len(before)-1]
	for _, g := range l.sortedGroups() {
		if _, first, _ := g.stats(); first != 0 && uint64(first) <= newest {
			d.Groups = append(d.Groups, g.id)
		}
	}
	return d, nil
}

// segmentIDs returns the ids of the chain in ascending order; none once the log is closed.
func (l *Log) segmentIDs() (ids []uint64) {
	l.segs.RLock()
	defer l.segs.RUnlock()
	for _, s := range l.segs.list {
		ids = append(ids, s.id)
	}
	return ids
}
