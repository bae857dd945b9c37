package overview

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// SplitBrain means that several generations of a cluster are serving. It results from a recovery or restore while the other
// members still had a quorum.
const SplitBrain Situation = "split-brain"

var errSplitBrain = errors.New("split brain: several generations of the cluster have a leader and accept writes independently")

// sides returns the members of each generation that has a leader, latest first. It returns nil unless there are several.
func sides(rows []Row) [][]*Row {
	members := map[string][]*Row{}
	for i := range rows {
		if r := &rows[i]; r.Leader != 0 {
			members[r.Generation] = append(members[r.Generation], r)
		}
	}
	maps.DeleteFunc(members, func(_ string, side []*Row) bool { return leaderOf(side) == nil })
	if len(members) < 2 {
		return nil
	}
	return slices.SortedFunc(maps.Values(members), func(a, b []*Row) int {
		return cmp.Compare(b[0].Generation, a[0].Generation)
	})
}

func leaderOf(side []*Row) *Row {
	if i := slices.IndexFunc(side, func(r *Row) bool { return r.Role == "leader" }); i >= 0 {
		return side[i]
	}
	return nil
}

// markSplitBrain marks the members of all sides as unhealthy, even though they report no problem.
func markSplitBrain(rows []Row) {
	for _, r := range slices.Concat(sides(rows)...) {
		r.member, r.Healthy, r.onlyDiverged, r.onlyDegraded = true, false, false, false
		r.Error = cmp.Or(r.Error, "another generation of the cluster is also serving")
	}
}

// splitBrainAdvice leaves the choice of a side to the operator, because a standby is smaller than the site that it replaces.
// It overrides all other advice.
func splitBrainAdvice(rows []Row) (list []Advice) {
	all := sides(rows)
	if all == nil {
		return nil
	}
	names := func(side []*Row) string {
		var ids []uint64
		for _, r := range side {
			ids = append(ids, r.ID)
		}
		return membersText(ids)
	}

	leader := leaderOf(all[0])
	for _, side := range all[1:] {
		list = append(list, Advice{Situation: SplitBrain, Text: fmt.Sprintf("Two clusters are serving, and each may have the only copy "+
			"of some writes. If the failover, recovery or restore was intended, send all clients to %s. If it was a mistake, send them "+
			"to %s. Try the backup below. Even if it fails, stop all nodes of the side without clients, and keep a copy of their data directories. "+
			"To add them again and recover their writes, see \"Split brain\" in docs/incidents.md. To back up %[1]s:", names(all[0]), names(side)),
			Command: fmt.Sprintf("connect backup --output split-%d.backup --admin %s", leader.ID, ShellQuote(leader.Admin))})
	}
	return list
}
