package membership

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
)

// evictionWait limits how long a removal waits for a running node to delete its replicas. No shard depends on them anymore.
const evictionWait = time.Minute

// deferRemoval returns the action to take instead of next, which is next itself unless it would remove a member that shards may still need.
// The members are removed after these steps:
//
//  1. Promote the new voters, so that they can receive replicas.
//  2. Mark the members in the catalog, and wait until the planner has moved their replicas.
//  3. Wait until the running members have evicted their replicas. Eviction needs the peers, which reject a removed node.
//  4. Confirm with every shard that it does not list the members, because the shard map may be stale.
func (c *Changer) deferRemoval(next action) (action, error) {
	n, now := c.group.Node, c.Report.Membership
	isSwitch := next.phase == PhaseSwitching && len(next.Changes) > 0
	isFinal := isSwitch || next.phase == PhaseTransferring
	if n.Shards.Count == 0 || !isFinal {
		return next, nil
	}
	leaving := slices.DeleteFunc(slices.Clone(c.requested.Remove), func(member uint64) bool {
		return !isVoter(now, drive.ReplicaOf(now.ConfState, member)) || slices.Contains(idsOf(c.requested.Add), member)
	})
	if len(leaving) == 0 {
		return next, nil
	}
	if promote := c.change.promotions(now); len(promote) > 0 {
		if err := c.checkRemaining(len(c.change.finalVoters(now))); err != nil {
			return action{}, err
		}
		isLeaving := func(id uint64) bool { return slices.Contains(leaving, replicaid.Member(id)) }
		return planSwitch(&c.Report, promote, slices.DeleteFunc(c.change.removals(now), isLeaving)), nil
	}

	if err := c.markLeaving(leaving); c.isRetryable(err) {
		return action{phase: PhaseDecommissioning}, nil
	} else if err != nil {
		return action{}, err
	}
	listed, stored := replicasLeft(n.ShardMap(), leaving)
	if len(listed) > 0 || c.unlistedAt == nil {
		c.unlistedAt = new(c.ticks())
	}
	switch {
	case hasShardWithoutQuorum(n.ShardMap(), n.Shards.Count): // such a shard can neither move a replica nor confirm its membership
		return action{phase: PhaseNoShardQuorum, waitingFor: listed}, nil
	case len(listed) > 0:
		return action{phase: PhaseDecommissioning, waitingFor: listed}, nil
	case len(stored) > 0 && c.since(*c.unlistedAt) < evictionWait:
		return action{phase: PhaseEvicting, waitingFor: stored}, nil
	}
	for _, group := range shard.Groups(n.Shards.Count) {
		if !c.confirmUnlisted(group, leaving) {
			return action{phase: PhaseConfirming}, nil
		}
	}
	return next, nil
}

// checkRemaining returns an error if that many members cannot store all replicas of a shard.
func (c *Changer) checkRemaining(members int) error {
	if replicas := c.group.Node.Shards.Replicas; members < replicas {
		return fmt.Errorf("%w: each shard needs %d nodes, but only %d would remain; add a member first", drive.ErrInvalidChange, replicas, members)
	}
	return nil
}

// markLeaving marks the members as decommissioning. Later calls fail if a mark was cleared, which is how a removal is canceled.
func (c *Changer) markLeaving(leaving []uint64) error {
	n := c.group.Node
	if err := c.env.CatchUp(); err != nil {
		return err
	}
	catalog, remaining := n.Catalog(), 0
	voters := replicaid.Members(c.group.Applier.Membership().ConfState.GetVoters())
	slices.Sort(voters)
	for _, member := range slices.Compact(voters) {
		switch {
		case catalog.IsDecommissioning(member):
		case !slices.Contains(leaving, member):
			remaining++
		case c.isMarked:
			return fmt.Errorf("%w: the removal of node %d was canceled", drive.ErrInvalidChange, member)
		}
	}
	if c.isMarked {
		return nil
	}
	// The catalog checks each mark atomically. This check avoids marking only some of the members.
	if err := c.checkRemaining(remaining); err != nil {
		return err
	}
	c.Begun = true
	for _, member := range leaving {
		if err := c.env.Decommission(member); err != nil {
			return err
		}
	}
	c.isMarked = true
	return nil
}

// hasShardWithoutQuorum reports whether the shard map shows a shard of which at most half of the voters are running.
func hasShardWithoutQuorum(m *placement.Map, count int) bool {
	return slices.ContainsFunc(shard.Groups(count), func(group uint64) bool {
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
func replicasLeft(m *placement.Map, members []uint64) (listed, stored []Progress) {
	for _, member := range members {
		p := Progress{ID: member}
		for id, report := range m.Nodes {
			if replicaid.Member(id) != member {
				continue
			}
			p.Connected = true
			if len(report.Replicas) > 0 {
				stored = append(stored, Progress{ID: member, Connected: true, Shards: len(report.Replicas)})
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
// membership. See quorumHasApplied for why the quorum matters.
func (c *Changer) confirmUnlisted(group uint64, members []uint64) bool {
	shardMap := c.group.Node.ShardMap()
	leader := shardMap.Shards[group].Leader
	if leader == 0 {
		return false
	}
	resp, err := c.env.Call(GroupRequest{Kind: InspectLeader, Peer: leader, Group: group, Confirm: true})
	if err != nil || !resp.IsLeader {
		return false
	}
	m := resp.Membership
	if slices.ContainsFunc(members, func(member uint64) bool { return len(drive.ReplicasOf(m.ConfState, member)) > 0 }) {
		return false
	}
	applied := 0
	for _, voter := range m.ConfState.GetVoters() {
		if r, _ := shardMap.Nodes[voter].Replica(group); r.Version >= m.Version {
			applied++
		}
	}
	return applied > len(m.ConfState.GetVoters())/2
}
