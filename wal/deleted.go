package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/system/vfs"
)

// deletion describes segments that were deleted or moved while the log was open. The log keeps reading and writing them
// through its open files, but the next Open will not find them.
type deletion struct {
	// File is the path of the newest deleted segment, or "" if no segment was deleted.
	File string
	// Active is true if File is the active segment. New appends are then not durable.
	Active bool
	// Groups lists the groups with entries in File or an older segment. The log is complete again once those entries
	// are compacted. Groups is nil if Active is true.
	Groups []uint64
}

// Deleted reports segments that are in use but missing from the log's directory. It does not wait for appends.
//
// Deleted normally compares only file names, because some file systems have no stable inode numbers. After it has found
// a segment missing, it also compares inodes. A copy that was moved back from another file system is therefore still
// reported: the log continues to write to the deleted original.
func (l *privateLog) Deleted() (d deletion, err error) {
	before := l.public().chain()
	names, err := l.o.FS.List(l.o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d, fmt.Errorf("wal: list %s: %w", l.o.Dir, err)
	}
	// A segment gets its name before it joins the chain, and loses it after it has left. So the listing must have those
	// that were in the chain both before and after it.
	after := l.public().chain()
	for _, s := range slices.Backward(before) {
		name := segmentName(s.id)
		path := filepath.Join(l.o.Dir, name)
		_, isListed := slices.BinarySearch(names, name)
		if isListed && !(l.hadDeletion.Load() && vfs.IsReplaced(s.file, path)) || !slices.Contains(after, s) {
			continue
		}
		l.hadDeletion.Store(true)
		d = deletion{File: path, Active: s == before[len(before)-1]}
		for _, g := range l.public().sortedGroups() {
			if !d.Active && g.hasEntryUpTo(s.id) {
				d.Groups = append(d.Groups, g.id)
			}
		}
		break
	}
	return d, nil
}

// chain returns the segments of the log, oldest first; none once the log is closed.
func (l *Log) chain() []*segment {
	l.segs.RLock()
	defer l.segs.RUnlock()
	return slices.Clone(l.segs.list)
}

// hasEntryUpTo reports whether the group has an entry in a segment or an earlier one. That need not be its first entry, which
// may have moved to the end of the log.
func (g *Group) hasEntryUpTo(segment uint64) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	for i := g.index.mark + 1; i <= g.index.last; i++ {
		if p := g.index.at(i); !p.missing() && uint64(p.segment) <= segment {
			return true
		}
	}
	return false
}
