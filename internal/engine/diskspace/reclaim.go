package diskspace

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/async"
)

const (
	// earlyBytesMin is the size of log and snapshot below which an early snapshot of a group frees too little.
	earlyBytesMin = 64 << 10
	// A round of early snapshots is due when 1/earlyShare of the reserve was logged since the last one.
	earlyShare = 8
	// A round that is not due may free nothing, and waits for earlyPause times as long as the last one took.
	earlyPause = 4
	// earlyTimeout bounds the wait for the snapshot of one group, and the backoff after failed rounds.
	earlyTimeout = time.Minute
	// dropPause is the least time between two rounds of dropFallback. A measurement within it starts no round, so it must be well
	// below measureInterval, or a periodic measurement that is slightly early would double the wait.
	dropPause = measureInterval / 2
)

// Reclaim frees disk space whenever it is low, until ctx is done.
func (m *Manager) Reclaim(ctx context.Context) {
	var (
		droppedAt, pauseEnd time.Time
		written             int64         // Manager.written at the last round
		backoff             time.Duration // 0 unless the last round failed
	)
	for {
		select {
		case <-m.wakeReclaim:
		case <-ctx.Done():
			return
		}
		u := m.last.Load()
		if time.Since(droppedAt) >= dropPause {
			droppedAt = time.Now()
			m.options.EachGroup(func(g *Group) { g.dropFallback(u) })
		}
		start, step := time.Now(), u.reserve()/earlyShare
		isDue := backoff == 0 && m.written.Load()-written >= step
		// Only a snapshot shows that clients have deleted data.
		mayHelp := u.logFull || m.node.Disk.Shortage() > drive.Tight || u.live >= step
		isWorthTrying := mayHelp && !start.Before(pauseEnd)
		shouldRun := isDue || isWorthTrying
		if !u.needsSnapshots() || !shouldRun {
			continue
		}
		written = m.written.Load()
		if m.snapshotAll(ctx) {
			backoff = 0
		} else {
			backoff = min(2*backoff+measureInterval, earlyTimeout)
		}
		pauseEnd = time.Now().Add(max(measureInterval, backoff, earlyPause*time.Since(start)))
		async.Signal(m.wakeMonitor)
	}
}

// snapshotAll snapshots the groups one at a time, skipping those where it would free too little. It reports whether all
// snapshots succeeded. The apply stage logs failures.
func (m *Manager) snapshotAll(ctx context.Context) bool {
	ok := true
	var groups []*Group
	m.options.EachGroup(func(g *Group) { groups = append(groups, g) })
	slices.SortFunc(groups, func(a, b *Group) int { return cmp.Compare(a.drive.ID, b.drive.ID) })
	for _, g := range groups {
		if !g.canFreeSpace() || !g.isSnapshotUseful() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, earlyTimeout)
		_, err := g.host.TakeSnapshot(ctx)
		cancel()
		ok = ok && err == nil
	}
	return ok
}

// isSnapshotUseful reports whether an early snapshot may free space. It cannot if only empty entries were applied since the
// last snapshot, or since a dry run that still does not fit. A leader transfers leadership before a slow snapshot, so the
// new leader's empty entry must not trigger another snapshot.
func (g *Group) isSnapshotUseful() bool {
	d := g.drive
	if max(g.sizes().newest, d.RaftLog().Bytes()) < earlyBytesMin {
		return false
	}
	changed := d.Applier.LastChange()
	if c := g.lastDryRun.Load(); c != nil && c.index >= changed && g.CheckFits(c.size) != nil {
		return false
	}
	intact := d.Snapshots.Store.List()
	return len(intact) == 0 || intact[0].Index < changed
}

// canFreeSpace reports whether the group's apply stage is running and responsive.
func (g *Group) canFreeSpace() bool {
	d := g.drive
	return d.Started.Load() && d.Failure() == nil && d.Applier.StalledFor() == 0 && !d.Node.Closing.Load()
}

// dropFallback removes the group's older snapshot and the log before the newest snapshot. Both are the fallback for a corrupt newest
// snapshot, so that snapshot is verified first. A group with an on-disk state compacts its log only when space is nearly exhausted.
func (g *Group) dropFallback(u *usage) {
	d := g.drive
	first, newest := d.RaftLog().FirstIndex(), d.Snapshots.Newest()
	switch {
	case !g.canFreeSpace():
	case d.DiskState != nil:
		if index := d.Applier.PersistedIndex(); u.needsSnapshots() && first <= index {
			d.ReclaimSpace(index)
		}
	case newest != nil && d.Node.Disk.Shortage() >= drive.Tight: // not for the sake of the WAL's own volume
		hasFallback := first <= newest.Index || len(d.Snapshots.Store.List()) > 1
		if hasFallback && (g.verified == newest.Index || g.host.Verify(newest.Index)) {
			g.verified = newest.Index
			d.ReclaimSpace(newest.Index)
		}
	}
}
