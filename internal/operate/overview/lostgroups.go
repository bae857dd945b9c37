package overview

import (
	"fmt"
	"slices"
)

// GroupLost means that a group of the catalog has no member, as after a recovery from a learner that lacked it.
const GroupLost Situation = "group-lost"

// markLostGroups marks the leader of group 1 as unhealthy if its catalog has groups that no node has joined. A member that has not
// responded, or that runs an earlier release, may have any group.
func markLostGroups(rows []Row, group uint64) {
	i := slices.IndexFunc(rows, func(r Row) bool { return r.serves && r.Healthy })
	if i < 0 || group != firstGroup {
		return
	}

	lost := slices.Clone(rows[i].unjoined)
	for _, r := range rows {
		if r.member || r.Groups.Groups > 0 { // a node may have left only group 1
			lost = slices.DeleteFunc(lost, func(id uint64) bool { return !slices.Contains(r.unjoined, id) })
		}
	}
	if leader := &rows[i]; len(lost) > 0 {
		leader.Healthy, leader.Error, leader.lostGroups = false, "groups without a member: "+IDs(lost), lost
	}
}

func (r *Row) lostGroupsAdvice(adminArg string) *Advice {
	return &Advice{Situation: GroupLost, Text: fmt.Sprintf("These groups have no member: %s. Backups and membership changes fail "+
		"while they exist. To get their data back, see \"Restore\" in docs/backup.md. To continue without it, remove them; "+
		"their IDs cannot be reused:", IDs(r.lostGroups)), Command: "connect group remove " + IDs(r.lostGroups) + adminArg}
}
