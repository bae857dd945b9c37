package drive

import (
	"encoding/binary"
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/system/codec"
)

// KindShardStep is the frame in which the planner sends a placement.Step to a shard's leader. It has no response.
//
//	uvarint version │ uvarint replica ID to add │ uvarint replica ID to remove
//
// Safety: the leader validates a step against the membership with the step's version, and the core proposes the change only if that
// is still the last membership in its log. Versions never repeat, so at most one step per version takes effect, even if frames are
// duplicated or come from a deposed planner. Before it proposes, the core also polls quorums of the old and the new voters.

// SendShardStep sends a step to a shard's leader, which may be this node.
func (n *Node) SendShardStep(leader uint64, step placement.Step) {
	if leader == n.ID() {
		n.queueShardStep(leader, step)
		return
	}
	var payload []byte
	for _, number := range []uint64{step.Version, step.Add, step.Remove} {
		payload = binary.AppendUvarint(payload, number)
	}
	_ = n.Network.SendUrgent(leader, step.Group, KindShardStep, payload) // the next plan repeats a lost step
}

// HandleShardStep handles a frame of the kind KindShardStep. Any goroutine may call it.
func (n *Node) HandleShardStep(from, group uint64, payload []byte) error {
	d := codec.NewReader(payload)
	step := placement.Step{Group: group, Version: d.Uvarint(), Add: d.Uvarint(), Remove: d.Uvarint()}
	// The core would not compare version 0.
	if d.Failed() || step.Version == 0 || !n.IsShard(group) {
		return ErrFrame
	}
	n.queueShardStep(from, step)
	return nil
}

func (n *Node) queueShardStep(from uint64, step placement.Step) {
	g, first := n.findGroup(step.Group), n.catalog.first.Load()
	if g == nil || first == nil || !g.IsLeader() {
		return
	}
	g.Do(func(core *replica.Replica) {
		nodes := first.Applier.Membership()
		switch err := g.checkStep(core, step, nodes); {
		case err != nil:
			g.Logger.Debug("shard step rejected", "from", from, "step", step, "error", err)
		case step.Remove == n.ID():
			g.handOverShard(core) // the planner repeats the step on the next leader
		default:
			g.proposeShardStep(core, step, nodes)
		}
	})
}

// checkStep returns the reason why the leader rejects a step, or nil. nodes is the membership of group 1.
func (g *Group) checkStep(core *replica.Replica, step placement.Step, nodes *apply.Membership) error {
	if step.Version != core.Status().Version {
		return replica.ErrConflict
	}
	if err := step.Check(core.Members().GetVoters(), core.Members().GetLearners(), g.Node.Shards.Replicas); err != nil {
		return err
	}
	if step.Add == 0 {
		return nil
	}
	// A deposed planner may not know that the target is leaving. If this node does not know either, the current planner undoes the step.
	if !slices.Contains(nodes.ConfState.GetVoters(), step.Add) || g.Node.Catalog().IsDecommissioning(replicaid.Member(step.Add)) {
		return errors.New("the target is decommissioning, or is not a voter in group 1")
	}
	if step.IsSwap() && !g.canPromote(core, step.Add) {
		return errors.New("the learner has not caught up")
	}
	return nil
}

// canPromote reports whether a learner is responding, has applied the current membership, and has the entries that this leader had
// applied at its last gossip. The match index alone is not sufficient: a learner acknowledges entries while it restores a snapshot.
func (g *Group) canPromote(core *replica.Replica, learner uint64) bool {
	reports := g.Node.ShardMap().Nodes
	own, _ := reports[g.Node.ID()].Replica(g.ID)
	if r, _ := reports[learner].Replica(g.ID); r.Version != core.Status().Version || !r.CaughtUp {
		return false
	}
	return slices.ContainsFunc(core.Progress(), func(p replica.Progress) bool {
		return p.ID == learner && p.Active && p.State == tracker.StateReplicate && p.Match >= own.Applied
	})
}

// shardHandOver limits how often a leader that is about to be removed tries to transfer leadership, because commands wait during each
// attempt. Only the group's event loop uses it.
type shardHandOver struct {
	term    uint64
	backoff transferBackoff
}

func (g *Group) handOverShard(core *replica.Replica) {
	n, h := g.Node, &g.handOver
	if term := core.Status().Term; term != h.term {
		*h = shardHandOver{term: term}
	}
	if n.Peers.Ticks() < h.backoff.until {
		return
	}
	if n.HandOver != nil {
		n.HandOver(g.ID)
	} else if to := core.HandOverAvoiding(n.Peers.AvoidsLeading); to == 0 {
		return
	}
	h.backoff.start(n.Peers.Ticks(), int64(n.ElectionTicks))
}

func (g *Group) proposeShardStep(core *replica.Replica, step placement.Step, nodes *apply.Membership) {
	s := ConfStep{Version: step.Version}
	if step.Add != 0 {
		kind := pb.ConfChangeAddLearnerNode
		if step.IsSwap() {
			kind = pb.ConfChangeAddNode
		}
		s.Add(kind, step.Add)
		added, _ := nodes.Member(step.Add)
		s.Members = []apply.Member{{ID: step.Add, Incarnation: added.Incarnation}} // addresses are stored only in group 1
	}
	if step.Remove != 0 {
		s.Add(pb.ConfChangeRemoveNode, step.Remove)
	}
	core.ChangeMembers(&stepCall{s, func(err error) {
		if err != nil {
			g.Logger.Debug("shard step failed", "step", step, "error", err)
		}
	}})
}
