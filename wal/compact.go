package wal

import (
	"errors"
	"fmt"
	"slices"
)

// Compact discards the entries of a group up to index, and frees the segments that have no live entries left. It does
// nothing if index is already compacted, and returns ErrInvalid if index is above LastIndex. Compact fsyncs only if a
// segment can be freed, because the compaction has to be durable before the file is removed. The file is removed in the
// background.
func (l *Log) Compact(group, index uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	l.resetStaged()
	t := l.tipOf(g)
	switch {
	case index <= t.base:
		return nil
	case index > t.visible:
		return fmt.Errorf("%w: group %d: compaction index %d is beyond the last index %d", ErrInvalid,
			group, index, t.visible)
	}
	f := l.stageFrame(g, t, frameCompact)
	f.header.base, f.header.baseTerm = index, l.stagedTerm(g, t, index)
	if err := l.flushStaged(false); err != nil {
		return err
	}
	return l.freeSegments()
}

// RemoveGroup durably removes a group by writing one frame. Other groups are not affected. It does nothing for
// a group without state.
func (l *Log) RemoveGroup(group uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	if g.sequence == 0 {
		return nil
	}
	l.resetStaged()
	f := l.stageFrame(g, l.tipOf(g), frameRemove)
	f.header.state = State{}
	f.header.first, f.header.priorTerm, f.header.base, f.header.baseTerm = 1, 0, 0, 0
	if err := l.flushStaged(true); err != nil {
		return err
	}
	return l.freeSegments()
}

// freeSegments frees the oldest segments if they have no live entries, or few enough to move. It syncs only if
// a segment can be freed.
func (l *Log) freeSegments() error {
	if err := l.unpinOldest(); err != nil {
		return err
	}
	if oldest := l.segs.list[0]; oldest == l.active || oldest.live.Load() > 0 {
		return nil
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	l.retireDeadSegments()
	return nil
}

// retireDeadSegments passes the oldest segments to the worker, as long as they have no live entry. It does
// nothing unless the whole log is durable: the checkpoints that replace those segments, and the frames that
// discarded their entries, must survive a crash.
func (l *Log) retireDeadSegments() {
	if l.durable != l.active.end {
		return
	}
	n := 0
	for l.segs.list[n] != l.active && l.segs.list[n].live.Load() == 0 {
		n++
	}
	if n == 0 {
		return
	}
	dead := l.segs.list[:n]
	l.segs.Lock()
	l.segs.list = slices.Clone(l.segs.list[n:])
	l.segs.Unlock()
	l.worker.removeSegments(dead)
}

// Live entries are moved if they are at most 1/unpinShare of the space that moving them frees. One step moves
// about 1/unpinShare of a segment.
const unpinShare = 16

// unpinOldest copies live entries from the oldest segment to the end of the log, one step per call. It does so
// if they are few, compared with the segment or with the later segments that it keeps on disk. Typically they
// belong to an idle group. The copies are fills, which hold the same entries, so it does not matter whether
// they survive a crash. Once the segment has no live entries, it is freed after the next sync.
func (l *Log) unpinOldest() error {
	oldest := l.segs.list[0]
	live := oldest.live.Load()
	if oldest == l.active || live == 0 || live > max(oldest.size, l.pinnedBytes())/unpinShare {
		return nil
	}
	l.resetStaged()
	room := oldest.size / unpinShare
	for _, g := range l.sortedGroups() {
		if live <= 0 || room <= 0 {
			break
		}
		n, err := l.stageMoves(g, segmentTail{segment: oldest}, room)
		if err != nil {
			l.o.Logger.Warn("failed to move live entries out of the oldest WAL segment", "group", g.id, "error", err)
			if l.o.Unreadable != nil {
				l.o.Unreadable(g.id)
			}
			return nil
		}
		live -= n
		room -= n
	}
	rotated, err := l.writeStaged()
	if err != nil {
		if errors.Is(err, ErrDiskFull) {
			return nil
		}
		return err
	}
	l.super.rotated = l.super.rotated || rotated
	for i := range l.staged {
		l.publish(&l.staged[i])
	}
	l.publishSequences()
	l.o.Logger.Debug("moved live entries out of the oldest WAL segment", "frames", len(l.staged), "from", oldest.id)
	return nil
}

// pinnedBytes returns the size of the sealed segments that have few or no live entries and wait for the oldest
// one to be freed.
func (l *Log) pinnedBytes() (n int64) {
	for _, s := range l.segs.list[1:] {
		if s != l.active && s.live.Load() <= s.size/unpinShare {
			n += s.size
		}
	}
	return n
}

// stageMoves stages a fill for each run of a group's entries in from, up to about room bytes. It returns the
// bytes staged.
func (l *Log) stageMoves(g *Group, from segmentTail, room int64) (int64, error) {
	if g.bytes.Load() == 0 {
		return 0, nil
	}
	n, to := int64(0), g.index.mark
	for to < g.index.last && n < room {
		to++
		if p := g.index.at(to); from.contains(p) {
			n += p.size()
		}
	}
	frames, err := l.moveRuns(g, from, to)
	if err != nil || len(frames) == 0 {
		return 0, err
	}
	l.staged = append(append(l.staged, frames...), lastIndexFrame(g))
	return n, nil
}
