package adminport

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// sharding returns the value of admin.Status.Sharding. logBytes holds the size of each group's log.
func (a *Port) sharding(logBytes map[uint64]int64) *admin.Sharding {
	n := a.backend.Node
	first, catalog, shardMap := n.Group(backend.FirstGroup), private.Of(n).ShardCatalog(), private.Of(n).ShardMap()
	_, replicas := catalog.Sharding()
	if replicas == 0 || first == nil {
		return nil
	}
	view := &admin.Sharding{Replicas: replicas, Stored: a.storedShards(logBytes)}
	voters, decision := private.Of(n).ShardPlan()
	if decision != nil {
		view.NoTarget = decision.NoTarget
	}
	// The planner's decision may predate the last membership change, so Balanced needs a plan of its own.
	cluster := placement.Cluster{Zones: map[uint64]string{}}
	for _, id := range voters {
		member := replicaid.Member(id)
		m, _ := first.Member(member)
		node := admin.ShardNode{Member: adminMember(m), Zone: catalog.Zone(member), Decommissioning: catalog.IsDecommissioning(member)}
		view.Nodes = append(view.Nodes, node)
		cluster.Zones[member] = node.Zone
		cluster.Members = append(cluster.Members, placement.Member{ID: id, Decommissioning: node.Decommissioning})
	}
	for _, created := range catalog.Groups() {
		s := shardMap.Shards[created.ID] // zero if no replica has reported yet
		lost := slices.DeleteFunc(slices.Clone(s.Voters), func(id uint64) bool { return slices.Contains(voters, id) })
		view.Shards = append(view.Shards, admin.Shard{Group: created.ID, Version: s.Version, Term: s.Term, Leader: replicaid.Member(s.Leader),
			Voters: sortedMembers(s.Voters), Learners: sortedMembers(s.Learners), Outgoing: sortedMembers(s.Outgoing), Lost: sortedMembers(lost)})
		cluster.Shards = append(cluster.Shards, placement.ShardState{Shard: s})
	}
	view.Balanced = catalog.HasNode(a.backend.Config.Node.ID) && len(placement.Plan(cluster).Moves) == 0
	return view
}

func sortedMembers(replicas []uint64) []uint64 {
	members := replicaid.Members(replicas)
	slices.Sort(members)
	return members
}

// storedShards describes this node's shard replicas.
func (a *Port) storedShards(logBytes map[uint64]int64) []admin.ShardReplica {
	stored := []admin.ShardReplica{}
	for _, g := range a.backend.Node.Groups() {
		if g.ID() == backend.FirstGroup {
			continue
		}
		stateBytes := cmp.Or(private.Of(g).StateBytes(), g.Status().SnapshotBytes)
		r := admin.ShardReplica{Group: g.ID(), Ready: private.Of(g).ReplicaReady() == nil, Bytes: stateBytes + logBytes[g.ID()],
			WriteRate: a.recorder.writeRate(g.ID()), Effects: a.options.Effects.Status(g.ID())}
		for _, t := range g.SnapshotTransfers() {
			r.Transfers = append(r.Transfers, admin.SnapshotTransfer(t))
		}
		stored = append(stored, r)
	}
	return stored
}

// deleteDecommission cancels the removal of a member.
func (a *Port) deleteDecommission(w http.ResponseWriter, r *http.Request) error {
	id, err := strconv.ParseUint(r.PathValue("member"), 10, 64)
	if err != nil {
		return invalid("member = %q: want a member ID", r.PathValue("member"))
	}
	a.backend.Logger.Info("cancellation of a removal requested", "member", id, "from", r.RemoteAddr)
	err = private.Of(a.backend.Node).Decommission(r.Context(), id, false)
	if _, isMember := a.backend.DefaultGroup.Member(id); err == nil && !isMember {
		err = invalid("node %d is not a member", id)
	}
	return writeDone(w, err)
}

// shardLoad is a sample of node.Status.Commands, with its increase since the previous sample.
type shardLoad struct{ total, increase uint64 }

// sampleShardsLocked updates the load of the local shard replicas.
func (r *recorder) sampleShardsLocked() {
	loads := make(map[uint64]shardLoad)
	for _, g := range r.backend.Node.Groups() {
		total := g.Status().Commands
		loads[g.ID()] = shardLoad{total, total - min(total, r.mu.loads[g.ID()].total)} // a restarted replica counts from 0
	}
	r.mu.loads = loads
}

func (r *recorder) writeRate(group uint64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return float64(r.mu.loads[group].increase) / metrics.SamplePeriod.Seconds()
}
