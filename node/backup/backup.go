package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	format "github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

var errSharded = errors.New("backup: the cluster is sharded: use the commands connect backup and connect restore")

// Backup writes the groups of a running node to w, and returns their sorted IDs. The node may be a follower or a learner, and
// writes may continue. The backup has every write to those groups that any node acknowledged before the call. It takes a snapshot
// of one group after another, so they do not share a point in time, and a group that is created meanwhile may be restored empty.
//
// Backup fails unless the node is a member of group 1 and of every group of [node.Node.CreateGroup]. It also fails if the node has
// data of another group of which it is still a member, and has not started that group. Each group needs a quorum.
//
// No catalog lists the other groups of [node.Node.StartGroup], so Backup omits those of which this node is not a member. Back them
// up on one of their members.
//
// Prefer a follower: unless the state machine implements Freeze, a leader may transfer its leadership for the snapshot. Backup fails
// if the node's WAL stalls for 30 s. Give ctx a deadline for the hangs that it cannot detect.
//
// After an error, the output is incomplete, and [Restore] rejects it. Backup neither fsyncs nor closes w.
func Backup(ctx context.Context, n *node.Node, w io.Writer) ([]uint64, error) {
	o := private.Of(n).Options()
	if private.Of(&o).IsSharded() {
		return nil, errSharded
	}

	ids, err := n.Catalog(ctx)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	for _, g := range n.Groups() {
		ids = append(ids, g.ID())
	}
	log, _ := private.Of(n).Storage()
	ids = append(ids, log.Groups()...)
	slices.Sort(ids)

	out, err := format.NewWriter(w, format.Header{Cluster: o.ClusterID, Generation: n.Generation(), Member: o.ID,
		Taken: n.Now().UTC(), UUID: n.Cluster().UUID, Root: private.Of(n).RootUUID()})
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}

	// Group 1 comes last, so that its catalog has the creation of each saved group, and the removal of each omitted one.
	var saved []uint64
	for _, id := range slices.Backward(slices.Compact(ids)) {
		if n.Group(id) == nil && mayOmit(n, id) && private.Of(n).IsStoredMember(id) {
			return nil, fmt.Errorf("backup: this node is a member of group %d, but has not started it: "+
				"call StartGroup or CreateGroup first", id)
		}

		r, err := openSnapshot(ctx, n, id)
		if err != nil && mayOmit(n, id) {
			continue
		}
		if err == nil {
			err = errors.Join(copySnapshot(ctx, out, r), r.Close())
		}
		if err != nil {
			return nil, fmt.Errorf("backup: group %d: %w", id, err)
		}
		saved = append(saved, id)
	}
	slices.Reverse(saved)
	return saved, out.Close()
}

// mayOmit reports whether a group is not in the catalog, and the node does not run it or is not a member of it.
func mayOmit(n *node.Node, id uint64) bool {
	if slices.Contains(private.Of(n).KnownGroups(), id) {
		return false
	}
	g := n.Group(id)
	if g == nil {
		return true
	}
	err := g.Ready()
	return drive.IsAny(err, node.ErrGroupRemoved, node.ErrRemoved, node.ErrNotAdded) && !errors.Is(err, node.ErrRejoining)
}

// openSnapshot takes a snapshot of a group. It first waits for a few seconds if the group is still starting, as it is
// just after another node has created it.
func openSnapshot(ctx context.Context, n *node.Node, id uint64) (*node.SnapshotReader, error) {
	const pollsMax, pollInterval = 250, 20 * time.Millisecond
	g := n.Group(id)
	for range pollsMax {
		hasStarted := g != nil && private.Of(g).HasCaughtUp()
		if hasStarted || ctx.Err() != nil || mayOmit(n, id) {
			break
		}
		time.Sleep(pollInterval)
		g = n.Group(id)
	}

	if g == nil {
		return nil, cmp.Or(n.StartErrors()[id], errors.New("the group is not running on this node"))
	}
	return g.OpenSnapshot(ctx)
}

// copySnapshot adds a snapshot to the backup, in steps that ctx can interrupt.
func copySnapshot(ctx context.Context, out *format.Writer, r *node.SnapshotReader) error {
	m := r.Meta()
	err := out.Begin(format.Group{ID: m.Group, Position: format.Position{Index: m.Index, Term: m.Term}, Clock: m.Time,
		Machine: m.Machine, Version: m.Version})
	for err == nil && ctx.Err() == nil {
		if _, err = io.CopyN(out, r, 1<<20); err == io.EOF {
			return nil
		}
	}
	return cmp.Or(err, context.Cause(ctx))
}
