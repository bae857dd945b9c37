package overview

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Placement combines the members' views of a sharded cluster.
type Placement struct {
	// Replicas is the number of voters of each shard.
	Replicas int `json:"replicas"`
	// Settled is set if all nodes respond, all shards are ShardOK or ShardDiverged, no move is running or due, and there are
	// no strays.
	Settled bool `json:"settled"`
	// Unavailable counts the shards without a quorum or a leader, Degraded those in ShardDegraded, and Moving those with a move.
	Unavailable int `json:"unavailable"`
	Degraded    int `json:"degraded"`
	Moving      int `json:"moving"`
	// Strays counts the replicas that await eviction.
	Strays int `json:"strays"`
	// Summary states the fields above in one line.
	Summary  string   `json:"summary"`
	Warnings []string `json:"warnings,omitempty"`
	// Nodes is sorted by zone and ID, and Shards by group.
	Nodes  []PlacedNode  `json:"nodes"`
	Shards []PlacedShard `json:"shards"`
}

// PlacedNode is a node's share of the shards.
type PlacedNode struct {
	admin.ShardNode
	// Replicas and Leaders count the shards in which the node votes and leads.
	Replicas int `json:"replicas"`
	Leaders  int `json:"leaders"`
	// Strays lists the shards that the node stores although it is not a member of them.
	Strays []uint64 `json:"strays,omitempty"`
}

// PlacedShard is the state of a shard across its replicas.
type PlacedShard struct {
	admin.Shard
	State string `json:"state"`
	// Missing lists the voters that do not respond or have lost their replica.
	Missing []uint64 `json:"missing,omitempty"`
	// Move describes the move in progress, if any.
	Move string `json:"move,omitempty"`
	// WriteRate is the sum over the replicas, Bytes is the maximum, and Effects is the leader's, or else another voter's; see
	// admin.ShardReplica.
	WriteRate float64        `json:"writes_per_second"`
	Bytes     int64          `json:"bytes"`
	Effects   []admin.Effect `json:"effects,omitempty"`

	ready []uint64 // voters whose replica is ready
	lost  []uint64 // Lost, and the voters with a new disk that group 1 has not admitted yet
}

// The values of PlacedShard.State.
const (
	ShardOK       = "ok"
	ShardDiverged = "diverged" // like ShardOK, but a member reports a divergence
	ShardDegraded = "degraded" // available, but a voter is missing or not ready
	ShardNoLeader = "no leader"
	ShardNoQuorum = "no quorum"
	ShardUnknown  = "unknown" // its voters may be running, but their status is not accessible
)

// PlacementOf returns the placement, or nil if no member reports that the cluster is sharded.
func PlacementOf(responses []Response) *Placement {
	views, newest := shardingViews(responses)
	if newest == nil {
		return nil
	}
	p := &Placement{Replicas: newest.Replicas, Settled: true}
	for i, s := range newest.Shards {
		for _, view := range views {
			other := view.Shards[i]
			// Within a term, a known leader is newer than an unknown one.
			if cmp.Or(cmp.Compare(other.Version, s.Version), cmp.Compare(other.Term, s.Term), cmp.Compare(other.Leader, s.Leader)) > 0 {
				s = other
			}
		}
		p.addShard(placeShard(s, views, responses))
	}
	for _, n := range newest.Nodes {
		p.addNode(n, views[n.ID])
	}
	slices.SortFunc(p.Nodes, func(a, b PlacedNode) int { return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(a.ID, b.ID)) })
	p.Summary, p.Warnings = p.summary(), p.warnings(views)
	return p
}

// shardingViews returns the members' views by ID, and the view of the member with the highest applied index in group 1.
func shardingViews(responses []Response) (views map[uint64]*admin.Sharding, newest *admin.Sharding) {
	responses = slices.DeleteFunc(slices.Clone(responses), func(a Response) bool {
		return a.Group(firstGroup) == nil || a.Status.Sharding == nil || a.IsRemoved()
	})
	history := CurrentHistory(responses)
	slices.SortStableFunc(responses, func(a, b Response) int { return cmp.Compare(b.Group(firstGroup).Applied, a.Group(firstGroup).Applied) })
	views = make(map[uint64]*admin.Sharding)
	for _, a := range responses {
		if a.Status.History() != history {
			continue
		}
		view := a.Status.Sharding
		newest = cmp.Or(newest, view)
		if len(view.Shards) == len(newest.Shards) {
			views[a.Status.Self.ID] = view
		}
	}
	return views, newest
}

// replicaIn returns a node's replica of a shard, or the zero value. view may be nil.
func replicaIn(view *admin.Sharding, group uint64) admin.ShardReplica {
	if view != nil {
		if i := slices.IndexFunc(view.Stored, func(r admin.ShardReplica) bool { return r.Group == group }); i >= 0 {
			return view.Stored[i]
		}
	}
	return admin.ShardReplica{}
}

// placeShard derives the state of a shard. A shard is available if any voter is ready, because a replica stays ready during a
// normal leader change, but only briefly without a quorum.
func placeShard(shard admin.Shard, views map[uint64]*admin.Sharding, responses []Response) PlacedShard {
	leader := replicaIn(views[shard.Leader], shard.Group)
	s := PlacedShard{Shard: shard, Effects: leader.Effects, Move: describeMove(shard, leader.Transfers)}
	mayBeRunning := 0
	for _, id := range s.Voters {
		r := replicaIn(views[id], s.Group)
		switch {
		case slices.Contains(s.Lost, id), r.Group == 0 && hasNewDisk(id, responses):
			s.Missing, s.lost = append(s.Missing, id), append(s.lost, id)
		case views[id] == nil && isDown(id, responses):
			s.Missing = append(s.Missing, id)
		case views[id] == nil:
			mayBeRunning++
		}
		if r.Ready {
			s.ready = append(s.ready, id)
		}
		if s.Effects == nil {
			s.Effects = r.Effects
		}
		s.WriteRate += r.WriteRate
		s.Bytes = max(s.Bytes, r.Bytes)
	}
	isLeaderHidden := s.Leader != 0 && views[s.Leader] == nil && !slices.Contains(s.Missing, s.Leader)
	isAvailable := len(s.ready) > 0 && !isQuorumDisconnected(s.Voters, responses)
	switch {
	case isAvailable && len(s.Missing) == 0 && len(s.ready)+mayBeRunning == len(s.Voters):
		s.State = ShardOK
		if slices.ContainsFunc(responses, func(a Response) bool { return a.Status != nil && slices.Contains(a.Status.Differing, s.Group) }) {
			s.State = ShardDiverged
		}
	case isAvailable:
		s.State = ShardDegraded
	case 2*len(s.Missing) >= len(s.Voters): // also if no replica is running, so that the voters are unknown
		s.State, s.Leader = ShardNoQuorum, 0
	case len(s.Missing)+mayBeRunning == len(s.Voters), isLeaderHidden:
		s.State = ShardUnknown
	default:
		s.State, s.Leader = ShardNoLeader, 0
	}
	return s
}

// hasNewDisk reports whether a member responds, and has lost its log.
func hasNewDisk(id uint64, responses []Response) bool {
	return slices.ContainsFunc(responses, func(a Response) bool { return a.Member.ID == id && a.hasLostLog(firstGroup) })
}

// isDown reports whether there is no sign that a member without a view is running with its data.
func isDown(id uint64, responses []Response) bool {
	i := slices.IndexFunc(responses, func(a Response) bool { return a.Member.ID == id })
	if i < 0 || responses[i].Err == nil {
		return true
	}
	r := rowOf(&responses[i], firstGroup, nil)
	mayBeHung := r.timedOut && !isQuorumHidden(responses, firstGroup)
	return r.isUnresponsive() && (mayBeHung || !isPeerConnected(id, responses))
}

// describeMove returns the value of PlacedShard.Move. transfers lists the leader's snapshot transfers.
func describeMove(s admin.Shard, transfers []admin.SnapshotTransfer) string {
	if len(s.Outgoing) > 0 {
		return fmt.Sprintf("switching voters from %s to %s", IDs(s.Outgoing), IDs(s.Voters))
	}
	if len(s.Learners) == 0 {
		return ""
	}
	text := "moving a replica to " + membersText(s.Learners)
	for _, t := range transfers {
		if t.Sending && slices.Contains(s.Learners, t.Peer) {
			text += fmt.Sprintf(" (%s of %s sent)", Bytes(t.Done), Bytes(t.Bytes))
		}
	}
	return text
}

func (p *Placement) addShard(s PlacedShard) {
	switch s.State {
	case ShardNoLeader, ShardNoQuorum:
		p.Unavailable++
	case ShardDegraded:
		p.Degraded++
	}
	if s.Move != "" {
		p.Moving++
	}
	p.Settled = p.Settled && (s.State == ShardOK || s.State == ShardDiverged) && s.Move == ""
	p.Shards = append(p.Shards, s)
}

// addNode must be called after all shards were added. view is nil if the node has reported none.
func (p *Placement) addNode(node admin.ShardNode, view *admin.Sharding) {
	n := PlacedNode{ShardNode: node}
	for _, s := range p.Shards {
		if s.Leader == n.ID {
			n.Leaders++
		}
		if slices.Contains(s.Voters, n.ID) {
			n.Replicas++
		}
		isListed := slices.Contains(slices.Concat(s.Voters, s.Learners, s.Outgoing), n.ID)
		if !isListed && replicaIn(view, s.Group).Group != 0 {
			n.Strays = append(n.Strays, s.Group)
		}
	}
	p.Strays += len(n.Strays)
	p.Settled = p.Settled && view != nil && view.Balanced && len(n.Strays) == 0
	p.Nodes = append(p.Nodes, n)
}
