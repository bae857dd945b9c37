package wal

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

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

// scheduleIdleSuperblock arms a timer that syncs the log and writes a superblock soon after the last append. Otherwise
// damage to the last append of an idle log would look like a torn write. The disk is idle then, so the delay is
// shorter than superblockPeriod.
func (l *Log) scheduleIdleSuperblock() {
	if l.o.Inline || l.super.idleTimer != nil || l.super.sequence == l.sequence {
		return
	}
	before := l.sequence
	l.super.idleTimer = time.AfterFunc(boundPeriod(l.superblockCost()*superblockIdleShare), func() {
		l.writeMu.Lock()
		defer l.writeMu.Unlock()
		l.super.idleTimer = nil
		switch {
		case l.usable() != nil:
		case l.sequence != before:
			l.scheduleIdleSuperblock()
		case l.syncActive() == nil:
			_ = l.refreshSuperblock(true) // an error poisons the log, like a failed sync
		}
	})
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
