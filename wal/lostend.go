package wal

import (
	"fmt"
	"slices"
)

// This file finds out whether the log has lost durable frames at its end. There are two cases: the superblock
// proves the loss (endsBeforeSuperblock), or the files show that a loss is possible (findPossibleTailLoss).
//
// A crash leaves the files of a log complete. A segment has its full size and a durable name before it is used,
// and both superblock files exist before the first segment. Only unsynced writes may be missing. So a short or
// missing segment file, or a missing superblock file, proves that the disk has lost durable data. If that data
// may have included the end of the log, it is unknown how far the log went.

// detectLostTail records a lost region if frames are, or may be, missing at the end of the log. A superblock from a
// clean close says exactly which groups lost them. Otherwise any group may have had more.
func (r *recovery) detectLostTail() {
	if !r.endsBeforeSuperblock() {
		if region := r.findPossibleTailLoss(); region != nil {
			r.replay.addLostRegion(region)
		}
		return
	}
	region := &lostRegion{file: segmentName(r.super.segment), offset: r.super.durable,
		expected:    fmt.Sprintf("frames up to %d", r.super.sequence-1),
		found:       fmt.Sprintf("frames up to %d", max(r.sequence, 1)-1),
		groupsKnown: r.super.clean, firstLost: r.sequence}
	if n := len(r.chain); n > 0 && r.chain[n-1].id == r.super.segment {
		region.offset = r.end
	} else {
		region.offset, region.found = 0, "no file"
	}
	r.replay.addLostRegion(region)
}

// endsBeforeSuperblock reports whether the superblock names a frame or a segment beyond the end of the log.
// That proves that durable frames are lost.
func (r *recovery) endsBeforeSuperblock() bool {
	if r.super == nil || len(r.super.groups) == 0 {
		return false // nothing was ever acknowledged
	}
	newest := uint64(0)
	if n := len(r.chain); n > 0 {
		newest = r.chain[n-1].id
	}
	return r.super.sequence > max(r.sequence, 1) || r.super.segment > newest
}

// findPossibleTailLoss returns a region that shows that the log may have been longer than it is now, or nil. A
// superblock from a clean close rules that out, unless a newer superblock may be lost.
func (r *recovery) findPossibleTailLoss() *lostRegion {
	suspect := r.log.super.suspect
	if len(r.files) == 0 || suspect == nil && r.endsAtCleanClose() {
		return nil
	}
	if r.lastFrameCorrupt {
		f := r.chain[len(r.chain)-1]
		return &lostRegion{file: segmentName(f.id), offset: r.end, expected: "an intact frame at the end of the log",
			found: "a corrupt frame"}
	}
	newest := uint64(0)
	if n := len(r.chain); n > 0 {
		f := r.chain[n-1]
		newest = f.id
		switch smallest := r.smallestSegmentSize(); {
		case f.hasHeader && f.scan.size < f.declaredSize:
			return shortFile(f, f.declaredSize)
		case !f.hasHeader && f.scan.size < segmentBytesMin:
			return shortFile(f, segmentBytesMin)
		case !f.hasHeader && f.scan.size < smallest:
			return r.fenceOnlyWithPeers(shortFile(f, smallest))
		}
	}
	nextMissing := r.super != nil && r.super.next > newest
	for _, f := range r.files {
		switch {
		case f.id <= newest:
		case f.readErr != nil:
			return &lostRegion{file: segmentName(f.id), expected: "a segment header",
				found: "a read error: " + f.readErr.Error()}
		case f.hasHeader && f.scan.size < f.declaredSize:
			return shortFile(f, f.declaredSize)
		case f.scan.size < segmentBytesMin: // its header may be lost too
			return r.fenceOnlyWithPeers(shortFile(f, segmentBytesMin))
		}
		nextMissing = nextMissing && f.id != r.super.next
	}
	switch {
	case suspect != nil:
		return r.fenceOnlyWithPeers(suspect)
	case nextMissing:
		return r.fenceOnlyWithPeers(&lostRegion{file: segmentName(r.super.next), expected: "a preallocated segment",
			found: "no file"})
	}
	return nil
}

// smallestSegmentSize estimates the minimum size of a segment whose header is lost: the smallest of the
// configured size and the sizes in the other headers.
func (r *recovery) smallestSegmentSize() int64 {
	smallest := r.log.o.SegmentBytes
	for _, f := range r.files {
		if f.hasHeader {
			smallest = min(smallest, f.declaredSize)
		}
	}
	return smallest
}

// fenceOnlyWithPeers marks a region in which most likely nothing was lost. With Options.Repair, that is with
// peers that have the data, the region fences every group. Without peers it is only logged, because the log
// could never be opened again. An inspection does not count it either.
func (r *recovery) fenceOnlyWithPeers(region *lostRegion) *lostRegion {
	region.groupsKnown = !r.log.o.Repair || r.concurrentWriter
	r.log.possibleLoss = &CorruptionError{File: region.file, Offset: region.offset, Expected: region.expected, Found: region.found}
	return region
}

// PossibleTailLoss returns the evidence that the log may have lost its tail, or nil. It is for a group of [ViewStopped], which
// this evidence does not fence. Open with Options.Repair fences every group for it.
func (g *privateGroup) PossibleTailLoss() *CorruptionError { return g.log.possibleLoss }

// hasLostTail reports whether a group has corruption that Log.Repair cannot repair.
func (l *Log) hasLostTail() bool {
	return slices.ContainsFunc(l.sortedGroups(), func(g *Group) bool { return g.corruption != nil && !g.corruption.IsHole() })
}

// openReadOnly is called instead of resume. It makes the log ready for reads, and writes nothing.
//
// resume must persist the fence, because its new segment and superblock overwrite the evidence of the data loss. A
// read-only log preserves that evidence and accepts no votes or entries. The next Open therefore fences the same groups
// again, unless the missing data has been restored. The superblock is fsynced because it may be the only evidence, and
// the previous process may have crashed before fsyncing it.
func (r *recovery) openReadOnly() error {
	l := r.log
	if err := l.super.syncNewest(); err != nil {
		return err
	}
	l.readOnly = true
	for _, f := range r.chain {
		f.released = true
		l.segs.list = append(l.segs.list, f.segment)
	}
	l.countLiveBytes()
	return r.closeUnusedFiles()
}

func shortFile(f *segmentFile, want int64) *lostRegion {
	return &lostRegion{file: segmentName(f.id), offset: f.scan.size,
		expected: fmt.Sprintf("a file of at least %d bytes", want), found: fmt.Sprintf("%d bytes", f.scan.size)}
}
