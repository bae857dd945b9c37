package node

import (
	"context"
	"time"
)

const (
	// earlyBytesMin is the size of log and snapshot below which an early snapshot of a group frees too little.
	earlyBytesMin = 64 << 10
	// A round of early snapshots is due when 1/earlyShare of the reserve was logged since the last one.
	earlyShare = 8
	// A round that is not due may free nothing, and waits for earlyPause times as long as the last one took.
	earlyPause = 4
	// earlyPatience bounds the wait for the snapshot of one group, and the backoff after failed rounds.
	earlyPatience = time.Minute
)

// relieve frees space while the disk is tight. It has a goroutine of its own, because a snapshot may take minutes.
func (k *spaceKeeper) relieve() {
	var (
		shedAt, pauseEnd time.Time
		written          int64         // at the last round
		backoff          time.Duration // 0 = the last round has not failed
	)
	for {
		select {
		case <-k.relief:
		case <-k.node.stopping:
			return
		}
		u := k.last.Load()
		if time.Since(shedAt) >= spaceInterval {
			shedAt = time.Now()
			k.node.groups.each(func(g *Group) { g.shed(u) })
		}
		begun, step := time.Now(), u.reserve()/earlyShare
		isDue := backoff == 0 && k.written.Load()-written >= step
		// Only a snapshot shows that clients have deleted data.
		mayHelp := u.logFull || k.node.DiskShortage() > DiskLow || u.live >= step
		if !u.needsSnapshots() || !isDue && (!mayHelp || begun.Before(pauseEnd)) {
			continue
		}
		written = k.written.Load()
		if k.snapshotAll() {
			backoff = 0
		} else {
			backoff = min(2*backoff+spaceInterval, earlyPatience)
		}
		pauseEnd = time.Now().Add(max(spaceInterval, backoff, earlyPause*time.Since(begun)))
		signal(k.wake)
	}
}

// snapshotAll has one group after the other take a snapshot, or commit its state on disk, unless that would free too little.
// It reports whether all have succeeded. The apply stage logs a failure.
func (k *spaceKeeper) snapshotAll() bool {
	ok := true
	for _, g := range k.node.Groups() {
		if !g.canFreeSpace() || !g.snapshots.isWorthTaking() {
			continue
		}
		ctx, cancel := context.WithTimeout(k.node.ctx, earlyPatience)
		_, err := g.awaitSnapshot(ctx)
		cancel()
		ok = ok && err == nil
	}
	return ok
}

// isWorthTaking reports whether an early snapshot may free space. It does not if only empty entries were applied since the last
// one, or since a count that still does not fit. A leader hands over for a slow snapshot, so the empty entry of the next leader
// must not cause another one.
func (s *snapshots) isWorthTaking() bool {
	d := s.group.drive
	if max(s.sizes().newest, d.Wal().Bytes()) < earlyBytesMin {
		return false
	}
	changed := d.Applier.LastChange()
	if c := s.counted.Load(); c != nil && c.index >= changed && s.checkFits(c.size) != nil {
		return false
	}
	intact := s.List()
	return len(intact) == 0 || intact[0].Index < changed
}

// canFreeSpace reports whether the apply stage of g would take a task soon.
func (g *Group) canFreeSpace() bool {
	d := g.drive
	return d.Started.Load() && d.Failure() == nil && d.Applier.StalledFor() == 0 && !d.Node.Closing.Load()
}

// shed has the group remove its older snapshot and the log before the newest one. Those are the fallback for a damaged newest
// snapshot, so shed verifies that one first. A group with a state on disk sheds its log only when space is nearly gone.
func (g *Group) shed(u *usage) {
	s, first, newest := &g.snapshots, g.drive.Wal().FirstIndex(), g.drive.Snapshots.Newest()
	switch {
	case !g.canFreeSpace():
	case g.state != nil:
		if index := g.drive.Applier.Committed(); u.needsSnapshots() && first <= index {
			g.drive.ReclaimSpace(index)
		}
	case newest != nil && (first <= newest.Index || len(s.List()) > 1) && s.verify(newest.Index):
		g.drive.ReclaimSpace(newest.Index)
	}
}

// verify reports whether a snapshot is intact. It reads each snapshot only once.
func (s *snapshots) verify(index uint64) bool {
	if s.verified == index {
		return true
	}
	r, err := s.store().Load(s.group.id, index)
	if err == nil {
		err = r.Close()
	}
	if err != nil {
		s.checkCorruption(index, err)
		return false
	}
	s.verified = index
	return true
}
