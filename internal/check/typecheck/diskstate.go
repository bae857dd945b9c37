package typecheck

import (
	"cmp"
	"context"
	"errors"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/diskstate"
)

// checkDiskState returns the applied index of a group's on-disk state, or 0 if it has none. If readsState is set, it also scans the
// state like a snapshot.
func (c *check) checkDiskState(ctx context.Context, data Data, group uint64, readsState bool) (index uint64) {
	err := data.ReadCommit(group, func(commit *diskstate.Commit) error {
		at, _, err := apply.PositionOf(commit.Records)
		index = at.Index
		if err != nil || !readsState {
			return err
		}
		return streamState(ctx, commit, func(r io.Reader) { c.checkState(r, "the on-disk state at index", group, index, true) })
	})
	c.readErr = cmp.Or(c.readErr, err)
	return index
}

// streamState calls read with the encoded state of a commit. read may stop early.
func streamState(ctx context.Context, commit *diskstate.Commit, read func(io.Reader)) error {
	r, w := io.Pipe()
	defer context.AfterFunc(ctx, func() { _ = r.Close() })() // the caller checks ctx
	var writer errgroup.Group
	writer.Go(func() error { return errors.Join(commit.Snapshot(w), w.Close()) })
	_ = stateReader{read: read}.Restore(r) // never fails
	_ = r.Close()
	if err := writer.Wait(); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}
