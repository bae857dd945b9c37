package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/generation"
)

// TwoClusters means that the nodes belong to different clusters with the same cluster ID.
const TwoClusters Situation = "two-clusters"

// History describes the responding nodes that share a cluster UUID.
type History struct {
	UUID      string
	Created   time.Time // zero for a derived UUID, which counts as older than any other
	Members   []uint64
	LastIndex uint64
	hasLeader bool
}

// Histories returns the clusters that the nodes belong to, oldest first. It omits those that a restore or a recovery has
// superseded.
func Histories(rows []Row) (list []History) {
	for _, r := range rows {
		if r.UUID == "" || r.isSuperseded(rows) {
			continue
		}
		i := slices.IndexFunc(list, func(h History) bool { return h.UUID == r.UUID })
		if i < 0 {
			i, list = len(list), append(list, History{UUID: r.UUID, Created: r.status.Created})
		}
		h := &list[i]
		h.Members, h.LastIndex = append(h.Members, r.ID), max(h.LastIndex, r.lastIndex)
		h.hasLeader = h.hasLeader || r.Leader != 0
	}
	slices.SortStableFunc(list, func(a, b History) int { return a.Created.Compare(b.Created) })
	return list
}

// isSuperseded reports whether another node has a later generation that can descend from this node's cluster. It cannot if this
// cluster was bootstrapped afterwards.
func (r *Row) isSuperseded(rows []Row) bool {
	created := r.status.Created.Truncate(time.Second)
	return r.UUID != "" && slices.ContainsFunc(rows, func(other Row) bool {
		return other.Generation > r.Generation && !created.After(generation.ID(other.Generation).Time())
	})
}

// markConflicts marks nodes outside the oldest cluster as unhealthy, even if they report no problem.
func markConflicts(rows []Row, responses []Response) {
	histories := Histories(rows)
	for i := range rows {
		r := &rows[i]
		var isForeign bool
		if len(histories) > 1 {
			isForeign = r.UUID != "" && r.UUID != histories[0].UUID
		} else {
			isForeign = slices.ContainsFunc(responses, r.isForeignTo)
		}
		if isForeign {
			r.hasConflict, r.member = true, true
			r.Healthy, r.serves, r.onlyDiverged, r.onlyDegraded = false, false, false, false
			r.Error = cmp.Or(r.Error, "belongs to a different cluster that has the same name (cluster.id)")
		}
	}
}

// isForeignTo reports whether a peer has found this node to be in another cluster. UUIDs do not show that if the node does not
// respond, or if release 0.3 has bootstrapped both clusters.
func (r *Row) isForeignTo(peer Response) bool {
	if peer.Status == nil {
		return false
	}
	incarnation, ok := peer.Status.BeganApart[r.ID]
	return ok && (r.status.Self.Incarnation == 0 || r.status.Self.Incarnation == incarnation)
}

// conflictAdvice returns advice if the nodes may belong to different clusters; it overrides all other advice. Each cluster may
// hold the only copy of some writes, so the advice preserves every directory. It suggests no command, because one could move a
// node into the wrong cluster.
func conflictAdvice(rows []Row) (list []Advice) {
	const caution = "Do not delete any directory or change the membership: see \"Two clusters with one id\" in docs/incidents.md."
	if histories := Histories(rows); len(histories) > 1 {
		oldest := histories[0]
		otherwise := "stop all nodes, keep a copy of their data, and run connect recover on the directories of the older cluster only."
		if oldest.hasLeader {
			otherwise = "stop those nodes, keep a copy of their data, empty their current directories, and start them " +
				"with the older cluster's file." + emptyGuide
		}
		for _, h := range histories[1:] {
			list = append(list, Advice{Situation: TwoClusters, Text: fmt.Sprintf("Cluster %s (%s) is newer than cluster %s (%s), "+
				"and both use the same name (cluster.id). If a cluster file has a wrong address, correct it. Otherwise each may have "+
				"the only copy of some writes. If the newer cluster was bootstrapped by mistake, restart its nodes with their previous "+
				"data directories. Only if those no longer exist, %s %s",
				h.UUID, membersText(h.Members), oldest.UUID, membersText(oldest.Members), otherwise, caution)})
		}
		return list
	}

	// An empty node joins neither generation while a later one has no leader. That is the cause to report.
	current := currentGeneration(rows)
	hasLater := slices.ContainsFunc(rows, func(r Row) bool { return r.hasData() && r.Generation > current })
	for _, r := range rows {
		isWaiting := hasLater && r.UUID == ""
		if r.hasConflict && !r.isSuperseded(rows) && !isWaiting {
			list = append(list, Advice{Situation: TwoClusters, Member: r.ID, Text: fmt.Sprintf("Node %d is not in the same cluster as "+
				"some other nodes in the cluster file. If it has just started with an empty directory, retry in a few seconds. "+
				"Check its addresses and its data directory, and then restart it. %s", r.ID, caution)})
		}
	}
	return list
}
