package wal

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/vfs"
)

// Compact discards the entries of a group up to index, and frees the segments that have no live entries left.
// An index at or below the mark does nothing; one above LastIndex is ErrInvalid. Compact syncs only if a
// segment can be freed, because the compaction has to be durable before the file is removed. The file is
// removed in the background.
func (l *Log) Compact(group, index uint64) error {
	l.appender.Lock()
	defer l.appender.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	l.newRound()
	t := l.tipOf(g)
	switch {
	case index <= t.base:
		return nil
	case index > t.visible:
		return fmt.Errorf("%w: group %d: compact to %d beyond the last index %d", ErrInvalid,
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
	l.appender.Lock()
	defer l.appender.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	if g.sequence == 0 {
		return nil
	}
	l.newRound()
	f := l.stageFrame(g, l.tipOf(g), frameRemove)
	f.header.state = State{}
	f.header.first, f.header.priorTerm, f.header.base, f.header.baseTerm = 1, 0, 0, 0
	if err := l.flushStaged(true); err != nil {
		return err
	}
	return l.freeSegments()
}

// clear resets a group to one without state. The caller holds g.mu, or is recovery.
func (g *Group) clear() {
	g.clearLog()
	g.state, g.sequence = State{}, 0
	g.setFence(false, 0)
	g.damage = nil
	g.applied.Store(0)
}

// clearLog drops the entries and the mark. The caller holds g.mu, or is recovery.
func (g *Group) clearLog() {
	g.mark, g.conf = Mark{}, nil
	g.index.reset(0)
	g.cached, g.cachedFirst, g.visible = nil, 0, 0
	g.bytes.Store(0)
}

// afterAppend does the housekeeping after a write: it frees segments and refreshes the superblock.
func (l *Log) afterAppend(rotated bool) error {
	l.retireDeadSegments()
	if err := l.refreshSuperblock(rotated); err != nil {
		return err
	}
	if rotated { // last, because its unsynced write would delay the superblock
		if err := l.unpinOldest(); err != nil {
			return err
		}
	}
	l.confirmWhenIdle()
	return nil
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
	l.newRound()
	room := oldest.size / unpinShare
	for _, g := range l.sortedGroups() {
		if live <= 0 || room <= 0 {
			break
		}
		n, err := l.stageMoves(g, segmentTail{segment: oldest}, room)
		if err != nil {
			l.o.Logger.Warn("idle entries not moved", "group", g.id, "error", err)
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
	l.o.Logger.Debug("idle entries moved", "frames", len(l.staged), "from", oldest.id)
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

const (
	// While the log is being written, a superblock is due every superblockPeriodMin to superblockPeriodMax, and
	// after superblockBytes.
	superblockPeriodMin = 10 * time.Millisecond
	superblockPeriodMax = time.Second
	superblockBytes     = 8 << 20
	// A superblock costs about one sync for each of its two files, plus superblockGroupTime for each group.
	// Superblocks may use 1/superblockShare of all time, or 1/superblockIdleShare of the time in which the log
	// does not sync, whichever is more.
	superblockShare     = 100
	superblockIdleShare = 5
	superblockGroupTime = 2 * time.Microsecond
	// unsyncedPeriod is the minimum time between two unsynced superblocks.
	unsyncedPeriod = 5 * time.Millisecond
)

// superblockCost is about how long a superblock takes.
func (l *Log) superblockCost() time.Duration {
	cost := time.Duration(len(l.super.listed)) * superblockGroupTime
	if n := l.syncs.Load(); n > 0 {
		cost += 2 * time.Duration(l.syncNanos.Load()/int64(n))
	}
	return cost
}

// superblockPeriod is the time between two superblocks of a log that is being written.
func (l *Log) superblockPeriod() time.Duration {
	share := float64(superblockShare)
	elapsed := l.o.Now().Sub(l.super.writtenAt)
	if idle := elapsed - time.Duration(l.syncNanos.Load()-l.super.syncNanos); idle > 0 {
		share = min(share, superblockIdleShare*float64(elapsed)/float64(idle))
	}
	return boundPeriod(time.Duration(float64(l.superblockCost()) * share))
}

func boundPeriod(d time.Duration) time.Duration {
	return min(max(d, superblockPeriodMin), superblockPeriodMax)
}

// unsyncedDue reports whether it is time for an unsynced superblock. The disk has one write cache for all
// files, so the sync of the next append makes that superblock durable too. It therefore costs little, and can
// follow the appends much more closely than a synced one.
func (l *Log) unsyncedDue() bool {
	period := max(unsyncedPeriod, time.Duration(len(l.super.listed))*superblockGroupTime*superblockShare)
	return l.o.Inline || l.o.Now().Sub(l.super.requestedAt) >= period
}

// refreshSuperblock requests a synced superblock if one is due, or else an unsynced one. It does nothing unless
// the whole log is durable. With Options.Inline no clock decides: a synced superblock is due only after a
// rotation, and an unsynced one after every append.
//
// If the superblock lacks a group, it is written at once, before the group's first synced append returns. So
// recovery knows every group, whatever happens to the segments.
func (l *Log) refreshSuperblock(rotated bool) error {
	l.super.rotated = l.super.rotated || rotated
	if l.durable != l.active.end || l.super.sequence == l.sequence {
		return nil
	}
	if l.super.unlisted {
		return l.recordNewGroups()
	}
	due := l.super.rotated
	if !l.o.Inline {
		due = due || l.durable-l.super.offset >= superblockBytes ||
			l.o.Now().Sub(l.super.writtenAt) >= l.superblockPeriod()
	}
	switch {
	case due:
		l.super.rotated = false
		l.worker.requestSuperblock(l.nextSuperblock(false))
	case l.unsyncedDue():
		l.super.requestedAt = l.o.Now()
		l.worker.requestUnsyncedSuperblock(l.encodeSuperblock(l.super.counter+2, false))
	}
	return nil
}

// confirmWhenIdle arms a timer that syncs the log and writes a superblock soon after the last append. Otherwise
// damage to the last append of an idle log would look like a torn write. The disk is idle then, so the delay is
// shorter than superblockPeriod.
func (l *Log) confirmWhenIdle() {
	if l.o.Inline || l.super.idleTimer != nil || l.super.sequence == l.sequence {
		return
	}
	before := l.sequence
	l.super.idleTimer = time.AfterFunc(boundPeriod(l.superblockCost()*superblockIdleShare), func() {
		l.appender.Lock()
		defer l.appender.Unlock()
		l.super.idleTimer = nil
		switch {
		case l.usable() != nil:
		case l.sequence != before:
			l.confirmWhenIdle()
		case l.syncActive() == nil:
			_ = l.refreshSuperblock(true) // an error poisons the log, like a failed sync
		}
	})
}

// recordNewGroups writes and syncs a superblock that lists the new groups. Their appends must not be
// acknowledged without it, so a failure poisons the log.
func (l *Log) recordNewGroups() error {
	b := l.nextSuperblock(false)
	err := l.super.write(b)
	if errors.Is(err, vfs.ErrNoSpace) && l.releaseBallast() {
		err = l.super.write(b)
	}
	if err != nil {
		return l.poison(err)
	}
	l.worker.requestSuperblock(b) // to the other file
	return nil
}
