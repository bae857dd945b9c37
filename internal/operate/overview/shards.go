package overview

import (
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

func (p *Placement) summary() string {
	text := fmt.Sprintf("%d with %d replicas each, ", len(p.Shards), p.Replicas)
	if p.Settled {
		return text + "all available, placement is settled"
	}
	text += fmt.Sprintf("%d available", len(p.groupsIn(ShardOK))+len(p.groupsIn(ShardDiverged))+p.Degraded)
	if p.Degraded > 0 {
		text += fmt.Sprintf(" (%d degraded)", p.Degraded)
	}
	return text + fmt.Sprintf(", placement is not settled (moves: %d, replicas to evict: %d)", p.Moving, p.Strays)
}

func (p *Placement) groupsIn(state string) (groups []uint64) {
	for _, s := range p.Shards {
		if s.State == state {
			groups = append(groups, s.Group)
		}
	}
	return groups
}

// warnings describes conditions that need attention, but do not make the cluster unhealthy.
func (p *Placement) warnings(views map[uint64]*admin.Sharding) (list []string) {
	voters := make(map[string]int)
	for _, n := range p.Nodes {
		voters[n.Zone]++
		// While a shard has no quorum, the planner also avoids the members whose previous disks could restore it.
		if view := views[n.ID]; view != nil && len(view.NoTarget) > 0 && len(p.groupsIn(ShardNoQuorum)) == 0 {
			list = append(list, fmt.Sprintf("%d shards must replace a replica, but no node can take it; "+
				"free disk space or memory, or add a member in the zone of the old replica", len(view.NoTarget)))
		}
		if n.Decommissioning {
			list = append(list, fmt.Sprintf("member %d is being decommissioned (replicas left: %d); "+
				"connect member remove %[1]d completes the removal, and --cancel stops it", n.ID, n.Replicas))
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(voters)) {
		if zone != "" && 2*voters[zone] >= len(p.Nodes) {
			list = append(list, fmt.Sprintf("zone %q has %d of the %d voters of group 1; "+
				"if that zone fails, replicas cannot move and restarted nodes cannot serve", zone, voters[zone], len(p.Nodes)))
		}
	}
	return list
}

// markShards attaches the placement to the rows. A member is unhealthy until its lost replicas are replaced, so that a rolling
// restart does not stop a second voter of those shards.
func markShards(rows []Row, p *Placement) {
	if p == nil {
		return
	}
	for i := range rows {
		r, lost := &rows[i], 0
		r.placement = p
		for _, s := range p.Shards {
			if slices.Contains(s.Lost, r.ID) {
				lost++
			}
		}
		switch {
		case !r.Healthy || lost == 0:
		case r.blocksShard():
			r.Healthy, r.Error = false, fmt.Sprintf("lost shard replicas: %d; those of shards without a quorum cannot be replaced", lost)
		default:
			r.Healthy, r.Error = false, fmt.Sprintf("lost shard replicas await replacement: %d left", lost)
		}
	}
}

// blocksShard reports whether the member is a missing voter of a shard without a quorum. Only its original disk can restore the
// quorum.
func (r *Row) blocksShard() bool {
	return r.placement != nil && slices.ContainsFunc(r.placement.Shards, func(s PlacedShard) bool {
		return s.State == ShardNoQuorum && slices.Contains(s.Missing, r.ID)
	})
}

// hasLostReplicas reports whether a shard still lists a replica that the member has lost.
func (r *Row) hasLostReplicas() bool {
	return r.placement != nil && slices.ContainsFunc(r.placement.Shards, func(s PlacedShard) bool { return slices.Contains(s.lost, r.ID) })
}

// HasPlacement reports whether the rows describe group 1 of a sharded cluster.
func HasPlacement(rows []Row) bool { return placementIn(rows) != nil }

// placementIn returns the placement that markShards has attached, or nil.
func placementIn(rows []Row) *Placement {
	if len(rows) == 0 {
		return nil
	}
	return rows[0].placement
}

// shardVerdict returns an error if shards are unavailable, or if they are available although group 1 has no leader.
func shardVerdict(rows []Row) error {
	p := placementIn(rows)
	switch {
	case p == nil, len(stoppedMembers(rows)) > 0:
		return nil
	case len(p.groupsIn(ShardNoQuorum)) > 0:
		return fmt.Errorf("no quorum: %d of %d shards are unavailable", p.Unavailable, len(p.Shards))
	case p.Unavailable > 0:
		return fmt.Errorf("%d of %d shards are unavailable", p.Unavailable, len(p.Shards))
	case !slices.ContainsFunc(rows, func(r Row) bool { return r.Leader != 0 && !r.isQuorumLost }):
		return fmt.Errorf("group %d has no leader: running members still serve their shards, but replicas cannot move", firstGroup)
	}
	return nil
}

// advice returns the advice for unavailable shards.
func (p *Placement) advice(rows []Row, adminArg string) (list []Advice) {
	var down, lost, members []uint64
	for _, s := range p.Shards {
		switch {
		case s.State != ShardNoQuorum:
		case len(s.lost) > 0 && 2*len(s.lost) >= len(s.Voters):
			lost, members = append(lost, s.Group), append(members, s.lost...)
		default:
			down = append(down, s.Group)
		}
	}
	if len(lost) > 0 {
		slices.Sort(members)
		list = append(list, withRecoverCommand(rows, Advice{Situation: LogsLost, Text: fmt.Sprintf("These shards have no quorum, "+
			"and waiting does not help: %s. Their replicas on %s are lost, and cannot be replaced. If the previous disks still exist, "+
			"restart those members on them. Otherwise stop all nodes, keep a copy of their data directories, and recover from them: "+
			"see \"Recover a sharded cluster\" in docs/incidents.md.", IDs(lost), membersText(slices.Compact(members)))}))
	}
	if len(down) > 0 {
		list = append(list, Advice{Situation: NoQuorum, Text: fmt.Sprintf("These shards have no quorum: %s. Their replicas cannot be "+
			"replaced, so do not erase or remove a member. To restore quorum, %s. To list each shard's missing members:",
			IDs(down), restoreQuorumText), Command: "connect status --shards" + adminArg})
	}
	if groups := p.groupsIn(ShardNoLeader); len(groups) > 0 && len(stoppedMembers(rows)) == 0 {
		list = append(list, Advice{Situation: NoLeader, Text: fmt.Sprintf("These shards have no serving leader: %s. "+
			"If this persists, inspect one of them:", IDs(groups)), Command: fmt.Sprintf("connect status --group %d%s", groups[0], adminArg)})
	}
	return list
}
