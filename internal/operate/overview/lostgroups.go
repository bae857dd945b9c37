package overview

import (
	"fmt"
	"slices"
)

// GroupLost means that a group of the catalog has no running member. Its nodes may be stopped, or a recovery has lost it.
const GroupLost Situation = "group-lost"

// markLostGroups marks the leader of group 1 as unhealthy if its catalog has groups that no node has joined. A member that has not
// responded may have any group.
func markLostGroups(rows []Row, group uint64) {
	i := slices.IndexFunc(rows, func(r Row) bool { return r.serves && r.Healthy })
	if i < 0 || group != firstGroup {
		return
	}

	lost := slices.Clone(rows[i].status.Unjoined)
	for _, r := range rows {
		if r.member || r.Groups.Groups > 0 { // a node may have left only group 1
			lost = slices.DeleteFunc(lost, func(id uint64) bool { return !slices.Contains(r.status.Unjoined, id) })
		}
	}
	if leader := &rows[i]; len(lost) > 0 {
		leader.Healthy, leader.Error, leader.lostGroups = false, "groups without a running member: "+IDs(lost), lost
	}
}

func (r *Row) lostGroupsAdvice(adminArg string) *Advice {
	return &Advice{Situation: GroupLost, Text: fmt.Sprintf("These groups have no running member: %s. If a stopped node has "+
		"them, and no recovery or restore has excluded it, start it with its data directory, which loses nothing. "+
		"Backups and membership changes fail meanwhile. Otherwise keep every data directory and backup that has their data, "+
		"and see \"Copy lost data back\" in docs/incidents.md. Only if no such node can return, remove the groups. "+
		"That deletes their data, and cannot be undone:", IDs(r.lostGroups)), Command: "connect group remove " + IDs(r.lostGroups) + adminArg}
}
