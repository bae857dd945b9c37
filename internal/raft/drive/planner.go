package drive

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/shard"
)

// planner runs placement.Plan on the leader of group 1, and sends the steps to the shards' leaders (shardstep.go). It repeats a step
// until the shard map shows the result. Its state consists of timers and preferences, so a new leader starts without it.
//
// Only the first event loop uses the non-atomic fields.
type planner struct {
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
func (n *Node) ShardPlan() *placement.Decision { return n.planner.decision.Load() }

// findGroup returns the local replica of a group, or nil.
func (n *Node) findGroup(id uint64) (found *Group) {
	n.Process.Each(func(g *Group) {
		if g.ID == id {
			found = g
		}
	})
	return found
}

// tickPlanner plans at every tick while there are steps to send, and otherwise once per election timeout.
func (n *Node) tickPlanner() {
	if n.Shards.Count == 0 {
		return
	}
	p, now := &n.planner, n.Peers.Ticks()
	isBusy := n.ShardPlan() != nil && len(n.ShardPlan().Steps) > 0
	if !isBusy && now%int64(n.ElectionTicks) != 0 {
		return
	}
	first := n.catalog.first.Load()
	if !n.isPlanner(first) {
		p.shards = nil
		p.decision.Store(nil)
		return
	}
	if p.shards == nil {
		p.shards, p.filledAt = make([]trackedShard, n.Shards.Count), map[uint64]int64{}
	}

	decision := placement.Plan(n.observeCluster(first))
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
			n.SendShardStep(leader, step)
		}
	}
}

// isPlanner reports whether this node leads group 1, and has had time to apply its log and to receive gossip.
func (n *Node) isPlanner(first *Group) bool {
	if first == nil || !first.IsLeader() || !first.CaughtUp.Load() || n.Failed.Load() {
		return false
	}
	return n.Peers.Ticks()-first.LeaderSince.Load() >= int64(settleTimeouts*n.ElectionTicks)
}

// observeCluster builds the input of the next plan from group 1 and the shard map.
func (n *Node) observeCluster(first *Group) placement.Cluster {
	shardMap, catalog := n.ShardMap(), n.Catalog()
	c := placement.Cluster{Zones: map[uint64]string{}}
	for i, group := range shard.Groups(n.Shards.Count) {
		s := &n.planner.shards[i]
		if latest, ok := shardMap.Shard(group); ok {
			n.observeShard(s, latest, shardMap.Nodes[latest.Leader])
			n.observeMove(s, shardMap.Nodes[s.Move.To])
		}
		c.Shards = append(c.Shards, s.ShardState)
	}
	maps.DeleteFunc(n.planner.filledAt, func(_ uint64, tick int64) bool { return n.isPastDeadAfter(tick) })
	for _, id := range first.Applier.Membership().ConfState.GetVoters() {
		member, report := replicaid.Member(id), shardMap.Nodes[id]
		_, wasFilled := n.planner.filledAt[id]
		c.Zones[member] = catalog.Zone(member)
		c.Members = append(c.Members, placement.Member{
			ID:              id,
			Silent:          report == nil || !catalog.HasNode(member), // no moves to a node of unknown zone
			Dead:            n.Silence(id) >= n.Shards.DeadAfter,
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
func (n *Node) observeShard(s *trackedShard, latest placement.Shard, leader *placement.Report) {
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
func (n *Node) observeMove(s *trackedShard, target *placement.Report) {
	to, now := s.Move.To, n.Peers.Ticks()
	// Only a new maximum counts, because a transfer that keeps restarting makes no progress.
	if r, _ := target.Replica(s.Group); r.Applied > s.progress.applied || r.SnapshotBytes > s.progress.snapshotBytes {
		s.progress.applied, s.progress.snapshotBytes, s.progressAt = max(r.Applied, s.progress.applied), r.SnapshotBytes, now
	}
	switch {
	case target != nil && target.DiskFull:
		n.Logger.Warn("abandoning a shard move because the target's disk or memory is full", "group", s.Group, "to", to)
		n.planner.filledAt[to] = now
	case to != 0 && n.isPastDeadAfter(s.progressAt):
		n.Logger.Warn("abandoning a shard move that makes no progress", "group", s.Group, "to", to)
	default:
		return
	}
	s.Failed = append(slices.DeleteFunc(s.Failed, func(id uint64) bool { return id == to }), to)
	s.Failed = s.Failed[max(0, len(s.Failed)-shard.NodesMax):]
	s.Move, s.Stalled = placement.Move{}, len(s.Learners) > 0
}

// isPastDeadAfter reports whether DeadAfter has elapsed since a tick.
func (n *Node) isPastDeadAfter(since int64) bool {
	return time.Duration(n.Peers.Ticks()-since)*n.Tick >= n.Shards.DeadAfter
}
