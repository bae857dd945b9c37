package shards

import (
	"encoding/binary"
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/codec"
)

// drive.KindShardStep is the frame in which the planner sends a placement.Step to a shard's leader. It has no response.
//
//	uvarint version │ uvarint replica ID to add │ uvarint replica ID to remove
//
// Safety: the leader validates a step against the membership with the step's version, and the core proposes the change only if that
// is still the last membership in its log. Versions never repeat, so at most one step per version takes effect, even if frames are
// duplicated or come from a deposed planner. Before it proposes, the core also polls quorums of the old and the new voters.

// stepper sends the planner's steps, and executes those for the shards that this node leads.
type stepper struct {
	node          *drive.Node
	host          Host
	registrar     *registrar
	startHandOver func(group uint64)
	// handOvers has one element for each shard, in order.
	handOvers []shardHandOver
}

// SendShardStep sends a step to a shard's leader, which may be this node.
func (s *stepper) SendShardStep(leader uint64, step placement.Step) {
	if leader == s.node.ID() {
		s.queueShardStep(leader, step)
		return
	}
	var payload []byte
	for _, number := range []uint64{step.Version, step.Add, step.Remove} {
		payload = binary.AppendUvarint(payload, number)
	}
	_ = s.node.Network.SendUrgent(leader, step.Group, drive.KindShardStep, payload) // the next plan repeats a lost step
}

// HandleShardStep handles a frame of the kind KindShardStep. Any goroutine may call it.
func (s *stepper) HandleShardStep(from, group uint64, payload []byte) error {
	d := codec.NewReader(payload)
	step := placement.Step{Group: group, Version: d.Uvarint(), Add: d.Uvarint(), Remove: d.Uvarint()}
	// The core would not compare version 0.
	if d.Failed() || step.Version == 0 || !s.node.IsShard(group) {
		return drive.ErrFrame
	}
	s.queueShardStep(from, step)
	return nil
}

func (s *stepper) queueShardStep(from uint64, step placement.Step) {
	g, first := s.host.Group(step.Group), s.registrar.first.Load()
	if g == nil || first == nil || !g.IsLeader() {
		return
	}
	g.Do(func(core *replica.Replica) {
		nodes := first.Applier.Membership()
		switch err := s.checkStep(core, step, nodes); {
		case err != nil:
			g.Logger.Debug("shard step rejected", "from", from, "step", step, "error", err)
		case step.Remove == s.node.ID():
			s.handOverShard(core, step.Group) // the planner repeats the step on the next leader
		default:
			proposeShardStep(g, core, step, nodes)
		}
	})
}

// checkStep returns the reason why the leader rejects a step, or nil. nodes is the membership of group 1.
func (s *stepper) checkStep(core *replica.Replica, step placement.Step, nodes *apply.Membership) error {
	if step.Version != core.Status().Version {
		return replica.ErrConflict
	}
	if err := step.Check(core.Members().GetVoters(), core.Members().GetLearners(), s.node.Shards.Replicas); err != nil {
		return err
	}
	if step.Add == 0 {
		return nil
	}
	// A deposed planner may not know that the target is leaving. If this node does not know either, the current planner undoes the step.
	if !slices.Contains(nodes.ConfState.GetVoters(), step.Add) || s.node.Catalog().IsDecommissioning(replicaid.Member(step.Add)) {
		return errors.New("the target is decommissioning, or is not a voter in group 1")
	}
	if step.IsSwap() && !s.canPromote(core, step.Group, step.Add) {
		return errors.New("the learner has not caught up")
	}
	return nil
}

// canPromote reports whether a learner is responding, has applied the current membership, and has the entries that this leader had
// applied at its last gossip. The match index alone is not sufficient: a learner acknowledges entries while it restores a snapshot.
func (s *stepper) canPromote(core *replica.Replica, group, learner uint64) bool {
	reports := s.node.ShardMap().Nodes
	own, _ := reports[s.node.ID()].Replica(group)
	if r, _ := reports[learner].Replica(group); r.Version != core.Status().Version || !r.CaughtUp {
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
	backoff drive.TransferBackoff
}

func (s *stepper) handOverShard(core *replica.Replica, group uint64) {
	n, h := s.node, &s.handOvers[group-shard.FirstGroup]
	if term := core.Status().Term; term != h.term {
		*h = shardHandOver{term: term}
	}
	if !h.backoff.Allows(n.Peers.Ticks()) {
		return
	}
	if s.startHandOver != nil {
		s.startHandOver(group)
	} else if to := core.HandOverAvoiding(n.Peers.AvoidsLeading); to == 0 {
		return
	}
	h.backoff.Start(n.Peers.Ticks(), int64(n.ElectionTicks))
}

func proposeShardStep(g *drive.Group, core *replica.Replica, step placement.Step, nodes *apply.Membership) {
	s := membership.ConfStep{Version: step.Version}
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
	s.Propose(core, func(err error) {
		if err != nil {
			g.Logger.Debug("shard step failed", "step", step, "error", err)
		}
	})
}
