package node

import (
	"context"
	"errors"
	"time"
)

// Snapshot has this node take a snapshot of the group now, with everything that is applied here. It returns the index of the
// snapshot when that is on disk. Unless the state machine can be frozen, no command is applied while it writes. The call waits
// if a snapshot is already being written, and on a node that has just started it waits until the node has caught up.
// A snapshot that does not fit on the disk fails with ErrDiskFull.
func (g *Group) Snapshot(ctx context.Context) (index uint64, err error) {
	if err = g.Ready(); errors.Is(err, errCatchingUp) {
		err = g.CatchUp(ctx)
	}
	if err != nil && !errors.Is(err, errStandsStill) {
		return 0, err
	}
	return g.awaitSnapshot(ctx)
}

// awaitSnapshot is Snapshot for a group that has begun, whether it is ready or not.
func (g *Group) awaitSnapshot(ctx context.Context) (index uint64, err error) {
	type end struct {
		index uint64
		err   error
	}
	ended := make(chan end, 1)
	g.drive.RequestSnapshot(func(index uint64, err error) { ended <- end{index, err} })
	select {
	case e := <-ended:
		return e.index, e.err
	case <-ctx.Done():
		return 0, errors.Join(context.Cause(ctx), errors.New("node: the snapshot may still be written"))
	}
}

// SnapshotFigures has the snapshot statistics of a group on this node.
type SnapshotFigures struct {
	// SnapshotAge is how old the state in the newest snapshot is, in seconds. It keeps growing in an idle group.
	SnapshotAge float64 `json:"snapshot_age_seconds"`
	// SnapshotTook is how many seconds this node needed to write its last snapshot to disk; 0 = it has written none since its
	// start.
	SnapshotTook float64 `json:"snapshot_took_seconds"`
	// Standstill is the total time, in seconds, for which snapshots have blocked apply since the node started.
	Standstill float64 `json:"standstill_seconds"`
}

// snapshotFigures returns the figures. newest is the replicated time of the newest snapshot, in ns since 1970.
func (g *Group) snapshotFigures(newest int64) SnapshotFigures {
	s := g.drive.SnapshotStats()
	f := SnapshotFigures{SnapshotTook: s.Took.Seconds(), Standstill: s.Total.Seconds()}
	if newest != 0 {
		f.SnapshotAge = max(0, time.Since(time.Unix(0, newest)).Seconds())
	}
	return f
}
