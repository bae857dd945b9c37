package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// serveChange proposes one configuration change on the leader, and waits until it is applied locally.
func (g *Group) serveChange(ctx context.Context, r controlRequest) error {
	if !g.drive.IsLeader() {
		return drive.ErrNotLeader
	}
	if err := g.checkShardedChange(idsOf(r.Members)); err != nil {
		return err
	}
	step := membership.ConfStep{Version: r.Version, Members: storedMembers(r.Members), Term: r.term}
	for _, s := range r.Steps {
		kind := slices.Index(changeTypeNames(), s.Becomes)
		if kind < 0 {
			return fmt.Errorf("%w: node %d cannot become %q", ErrInvalidChange, replicaid.Member(s.ID), s.Becomes)
		}
		step.Changes = append(step.Changes, &pb.ConfChangeSingle{Type: new(pb.ConfChangeType(kind)), NodeId: new(s.ID)})
	}
	if err := membership.AddIncarnations(&step, g.drive.Applier.Membership(), g.node.connected()); err != nil {
		return err
	}
	done := make(chan error, 1)
	finish := func(err error) {
		select {
		case done <- err:
		default: // the first result counts
		}
	}
	if !g.drive.Do(func(core *replica.Replica) { step.Propose(core, finish) }) {
		return ErrClosed
	}
	return g.await(ctx, done)
}

// changeTypeNames returns the values of confChangeSingle.Becomes, indexed by raft's ConfChangeType.
func changeTypeNames() []string {
	return []string{pb.ConfChangeAddNode: becomesVoter, pb.ConfChangeAddLearnerNode: becomesLearner,
		pb.ConfChangeRemoveNode: becomesRemoved, pb.ConfChangeUpdateNode: becomesUpdated}
}

// await waits for a result from the event loop or the apply stage.
func (g *Group) await(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return drive.UnknownOutcome("the operation timed out")
	case <-g.node.stopping:
		return drive.UnknownOutcome("the leader is closing")
	case <-g.node.Done():
		return drive.UnknownOutcome("the leader has failed")
	}
}

// inspect returns the local membership and, on the leader, each member's progress. IsLeader is set only after the leader has
// applied an entry of its own term. Until then its membership may be older than the previous leader's.
func (g *Group) inspect(ctx context.Context, joining []uint64) (controlResponse, error) {
	type view struct {
		progress []replica.Progress
		status   replica.Status
	}
	seen := make(chan view, 1)
	if !g.drive.Do(func(core *replica.Replica) { seen <- view{core.Progress(), core.Status()} }) {
		return controlResponse{}, ErrClosed
	}
	select {
	case v := <-seen:
		members := g.membership()
		resp := controlResponse{Leader: v.status.Leader, Membership: &members, IsLeader: v.status.HasAppliedOwnTerm,
			EquivalentVersion: min(g.drive.Applier.EquivalentVersion(), members.Version)}
		connected := g.node.connected()
		for _, p := range v.progress {
			resp.Progress = append(resp.Progress, g.progressOf(p, v.status.LastIndex, connected))
		}
		g.queryApplied(ctx, resp.Progress, joining, v.status.Commit)
		return resp, nil
	case <-ctx.Done():
		return controlResponse{}, drive.UnknownOutcome("the group did not respond in time")
	case <-g.node.stopping:
		return controlResponse{}, ErrClosed
	}
}

// confirmLeadership performs a linearizable read, which fails on a deposed leader. A sole voter cannot be deposed, so it
// skips the read, which could be delayed by a blocking snapshot.
func (g *Group) confirmLeadership(ctx context.Context) error {
	if g.drive.IsOnlyVoter() {
		return nil
	}
	if err := g.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w, or leadership could not be confirmed: %w", drive.ErrNotLeader, err)
	}
	return nil
}

// connected returns the incarnations of the peers that are connected now, and of this node.
func (n *Node) connected() map[uint64]uint64 {
	list := map[uint64]uint64{n.id(): n.Incarnation()}
	for _, s := range n.transport.Stats() {
		if s.Connected {
			list[s.ID] = s.Incarnation
		}
	}
	return list
}

// exactEntriesMax is the largest number of entries whose bytes are counted. Beyond it the bytes are estimated.
const exactEntriesMax = membership.PromotionLagEntriesMax

func (g *Group) progressOf(p replica.Progress, last uint64,
	connected map[uint64]uint64) membership.Progress {
	progress := membership.Progress{ID: p.ID, Match: p.Match, Snapshot: p.Snapshot,
		Connected: connected[p.ID] != 0, Replicating: p.State == tracker.StateReplicate}
	progress.Entries = last - min(p.Match, last)
	progress.Bytes = g.bytesAfter(p.Match, last)
	return progress
}

// queryApplied adds the apply lag of joining members to their progress. The match index is not sufficient, because a member
// acknowledges entries while it is still restoring a snapshot. During the restore it would fail the liveness check that
// precedes a promotion (internal/engine/raft/replica/poll.go).
func (g *Group) queryApplied(ctx context.Context, members []membership.Progress, joining []uint64, commit uint64) {
	ctx, cancel := context.WithTimeout(ctx, g.node.drive.ElectionTimeout())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range members {
		m := &members[i]
		if !slices.Contains(joining, m.ID) || !m.Connected || !m.Replicating {
			continue
		}
		wg.Go(func() {
			resp, err := g.node.control.call(ctx, g.id, m.ID, controlRequest{Op: opMembers})
			if err != nil {
				m.Replicating = false // not known to be ready
				return
			}
			m.Restoring = resp.Restoring
			if resp.Applied != 0 && resp.Applied < commit {
				m.Entries = max(m.Entries, commit-resp.Applied)
				m.Bytes = max(m.Bytes, g.bytesAfter(resp.Applied, commit))
			}
		})
	}
}

// bytesAfter returns the size of the entries in (match, last], excluding compacted entries.
func (g *Group) bytesAfter(match, last uint64) int64 {
	from, end := max(match+1, g.drive.RaftLog().FirstIndex()), min(last, g.drive.RaftLog().LastIndex())
	if from > end {
		return 0
	}
	count := end - from + 1
	sample := min(count, exactEntriesMax) // sample the newest entries, which are cached
	bytes := int64(0)
	for next := end + 1 - sample; next <= end; {
		entries, err := g.drive.RaftLog().Entries(next, end+1, 4<<20)
		if err != nil || len(entries) == 0 {
			return bytes // compacted concurrently
		}
		for _, e := range entries {
			bytes += int64(len(e.GetData()))
		}
		next += uint64(len(entries))
	}
	return int64(float64(bytes) * float64(count) / float64(sample))
}
