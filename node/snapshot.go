package node

import (
	"context"
	"errors"
)

// Snapshot has this node write a snapshot of the group now, with everything that is applied here, and returns the index that it
// reaches when it is on disk. No command is applied while the state machine writes. If it writes one already, the call waits. So it
// does on a node that has just started, until that has caught up.
func (g *Group) Snapshot(ctx context.Context) (index uint64, err error) {
	if err = g.Ready(); errors.Is(err, errCatchingUp) {
		err = g.CatchUp(ctx)
	}
	if err != nil && !errors.Is(err, errStandsStill) {
		return 0, err
	}
	type end struct {
		index uint64
		err   error
	}
	ended := make(chan end, 1)
	g.drive.WantSnapshot(func(index uint64, err error) { ended <- end{index, err} })
	select {
	case e := <-ended:
		return e.index, e.err
	case <-ctx.Done():
		return 0, errors.Join(context.Cause(ctx), errors.New("node: the snapshot may still be written"))
	}
}
