package node

import (
	"context"
	"errors"
	"time"
)

// Snapshot takes a snapshot at this node's applied index, waits until it is durable and returns its index. Applying
// commands is paused meanwhile, unless the state machine supports concurrent snapshots.
//
// Snapshot first waits for any snapshot in progress and, after a restart, for the node to catch up. It returns
// [ErrDiskFull] if the snapshot does not fit on the disk.
func (g *Group) Snapshot(ctx context.Context) (index uint64, err error) {
	if err = g.replicaReady(); errors.Is(err, errCatchingUp) {
		err = g.CatchUp(ctx)
	}
	if err != nil && !errors.Is(err, errBlockedBySnapshot) {
		return 0, err
	}
	return g.snapshots.TakeSnapshot(ctx)
}

// TakeSnapshot is Group.Snapshot without the readiness check. The group must have started.
func (s *snapshots) TakeSnapshot(ctx context.Context) (index uint64, err error) {
	type end struct {
		index uint64
		err   error
	}
	ended := make(chan end, 1)
	s.group.drive.RequestSnapshot(func(index uint64, err error) { ended <- end{index, err} })
	select {
	case e := <-ended:
		return e.index, e.err
	case <-ctx.Done():
		return 0, errors.Join(context.Cause(ctx), errors.New("node: stopped waiting for the snapshot, which may still complete"))
	}
}

// SnapshotFigures holds a group's snapshot statistics on this node.
type SnapshotFigures struct {
	// SnapshotAge is the age of the state in the latest snapshot, in seconds. It increases even if the group is idle.
	SnapshotAge float64 `json:"snapshot_age_seconds"`
	// SnapshotTook is the time taken to write the last snapshot, in seconds, or 0 if the node has written none since it
	// started.
	SnapshotTook float64 `json:"snapshot_took_seconds"`
	// Standstill is the total time, in seconds, for which snapshots have blocked apply since the node started.
	Standstill float64 `json:"standstill_seconds"`
}

// snapshotFigures returns the figures. newest is the replicated time of the newest snapshot, in ns since 1970.
func (g *Group) snapshotFigures(newest int64) SnapshotFigures {
	paused, took := g.drive.Snapshots.Stats()
	f := SnapshotFigures{SnapshotTook: took.Seconds(), Standstill: paused.Seconds()}
	if newest != 0 {
		f.SnapshotAge = max(0, (*privateGroup)(g).Now().Sub(time.Unix(0, newest)).Seconds())
	}
	return f
}

// BlockedBySnapshot reports whether this node's state machine is paused to write a snapshot. While paused, it
// applies no commands and serves no reads, so [AtLeast] and Stale(0) reads are faster on another node.
func (g *privateGroup) BlockedBySnapshot() bool { return g.drive.BlockedBySnapshotFor() != 0 }
