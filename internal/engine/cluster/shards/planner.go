package shards

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
)

// planner runs placement.Plan on the leader of group 1, and sends the steps to the shards' leaders (step.go). It repeats a step
// until the shard map shows the result. Its state consists of timers and preferences, so a new leader starts without it.
//
// Only the first event loop uses the non-atomic fields.
type planner struct {
	node     *drive.Node
	steps    *stepper
	decision atomic.Pointer[placement.Decision]
	// shards has one element per shard. It is nil unless this node is the planner.
	shards []trackedShard
	// filledAt holds, by replica ID, the tick at which a node became full while it received a replica. The node counts as full for
	// DeadAfter. Otherwise the learner's eviction would free the space, and the same move would start again at once.
	filledAt map[uint64]int64
}

// trackedShard is what the planner remembers about a shard between two plans.
type trackedShard struct {
	placement.ShardState
	// leaderSeenAt is the last tick at which the shard had a reachable leader.
	leaderSeenAt int64
	// progress holds the highest values that the target of the move has reported, and progressAt the tick of their last increase.
	progress   struct{ applied, snapshotBytes uint64 }
	progressAt int64
}

// settleTimeouts is the number of election timeouts that a new planner waits for gossip, and that a move waits for an election.
const settleTimeouts = 3

// ShardPlan returns the planner's latest decision, or nil if this node is not the planner. Any goroutine may call it.
func (p *planner) ShardPlan() *placement.Decision { return p.decision.Load() }

// tickPlanner plans at every tick while there are steps to send, and otherwise once per election timeout. first is group 1, or nil.
func (p *planner) tickPlanner(first *drive.Group) {
	n := p.node
	if n.Shards.Count == 0 {
		return
	}
	now := n.Peers.Ticks()
	isBusy := p.ShardPlan() != nil && len(p.ShardPlan().Steps) > 0
	if !isBusy && now%int64(n.ElectionTicks) != 0 {
		return
	}
	if !p.isPlanner(first) {
		p.shards = nil
		p.decision.Store(nil)
		return
	}
	if p.shards == nil {
		p.shards, p.filledAt = make([]trackedShard, n.Shards.Count), map[uint64]int64{}
	}

	decision := placement.Plan(p.observeCluster(first))
	p.decision.Store(&decision)
	for i := range p.shards {
		s := &p.shards[i]
		move := decision.Moves[s.Group]
		if move.To != s.Move.To {
			s.progress.applied, s.progress.snapshotBytes, s.progressAt = 0, 0, now
		}
		s.Move = move
	}
	for _, step := range decision.Steps {
		if leader := p.shards[step.Group-shard.FirstGroup].Leader; leader != 0 {
			p.steps.SendShardStep(leader, step)
		}
	}
}

// isPlanner reports whether this node leads group 1, and has had time to apply its log and to receive gossip.
func (p *planner) isPlanner(first *drive.Group) bool {
	n := p.node
	if first == nil || !first.IsLeader() || !first.CaughtUp.Load() || n.Failed.Load() {
		return false
	}
	return n.Peers.Ticks()-first.LeaderSince.Load() >= int64(settleTimeouts*n.ElectionTicks)
}

// observeCluster builds the input of the next plan from group 1 and the shard map.
func (p *planner) observeCluster(first *drive.Group) placement.Cluster {
	n := p.node
	shardMap, catalog := n.ShardMap(), n.Catalog()
	c := placement.Cluster{Zones: map[uint64]string{}}
	for i, group := range shard.Groups(n.Shards.Count) {
		s := &p.shards[i]
		if latest, ok := shardMap.Shard(group); ok {
			p.observeShard(s, latest, shardMap.Nodes[latest.Leader])
			p.observeMove(s, shardMap.Nodes[s.Move.To])
		}
		c.Shards = append(c.Shards, s.ShardState)
	}
	maps.DeleteFunc(p.filledAt, func(_ uint64, tick int64) bool { return p.isPastDeadAfter(tick) })
	for _, id := range first.Applier.Membership().ConfState.GetVoters() {
		member, report := replicaid.Member(id), shardMap.Nodes[id]
		_, wasFilled := p.filledAt[id]
		c.Zones[member] = catalog.Zone(member)
		c.Members = append(c.Members, placement.Member{
			ID:              id,
			Silent:          report == nil || !catalog.HasNode(member), // no moves to a node of unknown zone
			Dead:            silenceOf(n, id) >= n.Shards.DeadAfter,
			Decommissioning: catalog.IsDecommissioning(member),
			DiskFull:        wasFilled || (report != nil && report.DiskFull),
			Returned:        returnedReplica(shardMap, id),
		})
	}
	return c
}

// returnedReplica returns placement.Member.Returned for a voter of group 1.
func returnedReplica(shardMap *placement.Map, voter uint64) (returned uint64) {
	if shardMap.Nodes[voter] != nil {
		return 0
	}
	for id := range shardMap.Nodes {
		if replicaid.Same(id, voter) {
			returned = max(returned, id) // independent of the map's order
		}
	}
	return returned
}

// observeShard records the latest state of a shard. leader is the report of its leader's node, or nil.
func (p *planner) observeShard(s *trackedShard, latest placement.Shard, leader *placement.Report) {
	n := p.node
	if latest.Version != s.Version {
		s.Stalled = false
	}
	if !slices.Equal(latest.Voters, s.Voters) {
		s.Failed = nil
	}
	s.Shard = latest
	now := n.Peers.Ticks()
	if leader != nil {
		s.leaderSeenAt = now
		s.Unreached = slices.DeleteFunc(slices.Clone(s.Voters), func(id uint64) bool { return leader.Silence[id] < n.Shards.DeadAfter })
	}
	s.Unavailable = now-s.leaderSeenAt >= int64(settleTimeouts*n.ElectionTicks)
}

// observeMove abandons a move whose target is full, or has made no progress for DeadAfter. target is that node's report, or nil.
func (p *planner) observeMove(s *trackedShard, target *placement.Report) {
	n := p.node
	to, now := s.Move.To, n.Peers.Ticks()
	// Only a new maximum counts, because a transfer that keeps restarting makes no progress.
	if r, _ := target.Replica(s.Group); r.Applied > s.progress.applied || r.SnapshotBytes > s.progress.snapshotBytes {
		s.progress.applied, s.progress.snapshotBytes, s.progressAt = max(r.Applied, s.progress.applied), r.SnapshotBytes, now
	}
	switch {
	case target != nil && target.DiskFull:
		n.Logger.Warn("abandoning a shard move because the target's disk or memory is full", "group", s.Group, "to", to)
		p.filledAt[to] = now
	case to != 0 && p.isPastDeadAfter(s.progressAt):
		n.Logger.Warn("abandoning a shard move that makes no progress", "group", s.Group, "to", to)
	default:
		return
	}
	s.Failed = append(slices.DeleteFunc(s.Failed, func(id uint64) bool { return id == to }), to)
	s.Failed = s.Failed[max(0, len(s.Failed)-shard.NodesMax):]
	s.Move, s.Stalled = placement.Move{}, len(s.Learners) > 0
}

// isPastDeadAfter reports whether DeadAfter has elapsed since a tick.
func (p *planner) isPastDeadAfter(since int64) bool {
	n := p.node
	return time.Duration(n.Peers.Ticks()-since)*n.Tick >= n.Shards.DeadAfter
}
