package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/private"
)

// evictionWait limits how long a removal waits for a running node to delete its replicas. No shard depends on them anymore.
const evictionWait = time.Minute

// decommissioning is the state of a change that removes members from a sharded cluster. Only the marks in the catalog are durable,
// and they suffice to resume the change on any node.
type decommissioning struct {
	isMarked bool
	// unlistedAt is when the shard map stopped listing the members.
	unlistedAt time.Time
}

// deferRemoval returns the step to take instead of s, which is s itself unless it would remove a member that shards may still need.
// The members are removed after these steps:
//
//  1. Promote the new voters, so that they can receive replicas.
//  2. Mark the members in the catalog, and wait until the planner has moved their replicas.
//  3. Wait until the running members have evicted their replicas. Eviction needs the peers, which reject a removed node.
//  4. Confirm with every shard that it does not list the members, because the shard map may be stale.
func (o *operation) deferRemoval(ctx context.Context, s step) (step, error) {
	isFinal := s.request != nil && (s.phase == PhaseSwitching || s.phase == PhaseTransferring)
	if o.group.node.options.Shards.Count == 0 || !isFinal {
		return s, nil
	}
	leaving := slices.DeleteFunc(slices.Clone(o.asked.Remove), func(member uint64) bool {
		return !o.now.votes(o.now.replicaOf(member)) || contains(o.asked.Add, member)
	})
	if len(leaving) == 0 {
		return s, nil
	}
	promote := slices.DeleteFunc(slices.Concat(idsOf(o.change.Add), o.change.Promote), o.now.votes)
	removeNow := slices.DeleteFunc(slices.Clone(o.change.Remove), func(id uint64) bool {
		return !o.now.has(id) || slices.Contains(leaving, replicaid.Member(id))
	})
	if len(promote) > 0 {
		return planSwitch(&o.now, o.leader, promote, removeNow), nil
	}

	n, wait := o.group.node, step{phase: PhaseDecommissioning}
	if err := o.markLeaving(ctx, leaving); err != nil {
		if o.goesOn(err) {
			return wait, nil
		}
		return wait, err
	}
	listed, stored := replicasLeft(private.Of(n).ShardMap(), leaving)
	if len(listed) > 0 || o.unlistedAt.IsZero() {
		o.unlistedAt = time.Now()
	}
	switch {
	case n.hasShardWithoutQuorum(): // such a shard can neither move a replica nor confirm its membership
		return step{phase: PhaseNoShardQuorum, leaving: listed}, nil
	case len(listed) > 0:
		return step{phase: PhaseDecommissioning, leaving: listed}, nil
	case len(stored) > 0 && time.Since(o.unlistedAt) < evictionWait:
		return step{phase: PhaseEvicting, leaving: stored}, nil
	}
	for _, group := range shard.Groups(n.options.Shards.Count) {
		if !n.confirmUnlisted(ctx, group, leaving) {
			return step{phase: PhaseConfirming}, nil
		}
	}
	return s, nil
}

// markLeaving marks the members as decommissioning. Later calls fail if a mark was cleared, which is how a removal is canceled.
func (o *operation) markLeaving(ctx context.Context, leaving []uint64) error {
	n := o.group.node
	if err := o.group.CatchUp(ctx); err != nil {
		return err
	}
	catalog, remaining := private.Of(n).ShardCatalog(), 0
	for _, m := range o.group.Membership().Voters {
		switch {
		case catalog.IsDecommissioning(m.ID):
		case !slices.Contains(leaving, m.ID):
			remaining++
		case o.isMarked:
			return fmt.Errorf("%w: the removal of node %d was canceled", ErrInvalidChange, m.ID)
		}
	}
	if o.isMarked {
		return nil
	}
	// The catalog checks each mark atomically. This check avoids marking only some of the members.
	if replicas := n.options.Shards.Replicas; remaining < replicas {
		return fmt.Errorf("%w: each shard needs %d nodes, but only %d would remain; add a member first", ErrInvalidChange, replicas, remaining)
	}
	o.started = true
	for _, member := range leaving {
		if err := private.Of(n).Decommission(ctx, member, true); err != nil {
			return err
		}
	}
	o.isMarked = true
	return nil
}

// hasShardWithoutQuorum reports whether the shard map shows a shard of which at most half of the voters are running.
func (n *Node) hasShardWithoutQuorum() bool {
	m := private.Of(n).ShardMap()
	return slices.ContainsFunc(shard.Groups(n.options.Shards.Count), func(group uint64) bool {
		voters, running := m.Shards[group].Voters, 0
		for _, id := range voters {
			if r, _ := m.Nodes[id].Replica(group); r.Term != 0 {
				running++
			}
		}
		return running <= len(voters)/2
	})
}

// replicasLeft returns the members that shards still list, and the running members that still store replicas.
func replicasLeft(m *placement.Map, members []uint64) (listed, stored []MemberProgress) {
	for _, member := range members {
		p := MemberProgress{ID: member}
		for id, report := range m.Nodes {
			if replicaid.Member(id) != member {
				continue
			}
			p.Connected = true
			if len(report.Replicas) > 0 {
				stored = append(stored, MemberProgress{ID: member, Connected: true, Shards: len(report.Replicas)})
			}
		}
		for _, s := range m.Shards {
			if slices.Contains(replicaid.Members(slices.Concat(s.Voters, s.Learners, s.Outgoing)), member) {
				p.Shards++
			}
		}
		if p.Shards > 0 {
			listed = append(listed, p)
		}
	}
	return listed, stored
}

// confirmUnlisted reports whether a shard's leader confirms a membership without the members, and a quorum has applied that
// membership. See majorityHasApplied for why the quorum matters.
func (n *Node) confirmUnlisted(ctx context.Context, group uint64, members []uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, n.control.timeout())
	defer cancel()
	shardMap, request := private.Of(n).ShardMap(), controlRequest{Op: opInspect, Confirm: true}
	var resp controlResponse
	var err error
	if leader := shardMap.Shards[group].Leader; leader == n.id() {
		resp, err = n.control.serve(ctx, n.Group(group), request)
	} else {
		resp, err = n.control.callPeer(ctx, group, leader, request)
	}
	if err != nil || !resp.IsLeader {
		return false
	}
	m := resp.Membership
	if slices.ContainsFunc(members, func(member uint64) bool { return len(m.replicasOf(member)) > 0 }) {
		return false
	}
	applied := 0
	for _, voter := range m.Voters {
		if r, _ := shardMap.Nodes[voter.ID].Replica(group); r.Version >= m.Version {
			applied++
		}
	}
	return applied > len(m.Voters)/2
}

// ShardPlan returns the replica IDs of the voters of group 1, and the planner's latest decision, which is nil on other nodes.
func (n privateNode) ShardPlan() (voters []uint64, decision *placement.Decision) {
	if first, err := n.firstGroup(); err == nil {
		voters = idsOf(first.membership().Voters)
	}
	return voters, n.drive.ShardPlan()
}

// isMoving returns the value of Status.Moving.
func (g *Group) isMoving() bool {
	if !g.node.drive.IsShard(g.id) || g.drive.Failure() != nil || g.drive.IsLeader() {
		return false
	}
	if g.drive.NodeRemoved() || g.drive.RemovalUnconfirmed() { // the shard map lags
		return true
	}
	s, isKnown := private.Of(g.node).ShardMap().Shard(g.id)
	return isKnown && !slices.Contains(s.Voters, g.node.id())
}
