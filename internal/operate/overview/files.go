package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Situations caused by external changes to a member's data directory.
const (
	LogDeleted      Situation = "log-deleted"
	AllLogsDeleted  Situation = "all-logs-deleted"
	SnapshotsDenied Situation = "snapshots-denied"
	NoInodes        Situation = "no-inodes"
)

// allLogsDeletedAdvice applies if the running members hold their data only in memory. It overrides all other advice, because a
// restart would lose the data.
func allLogsDeletedAdvice(rows []Row, adminArg string) []Advice {
	isDeleted := func(r Row) bool { return r.member && r.status.Files.LogDeleted }
	isIntact := func(r Row) bool { return r.member && r.hasData() && !r.lostLog && !r.status.Files.LogDeleted }
	if !slices.ContainsFunc(rows, isDeleted) || slices.ContainsFunc(rows, isIntact) {
		return nil
	}
	return []Advice{{Situation: AllLogsDeleted, Text: "Do not stop or restart any member: the logs of all reachable members were deleted " +
		"or moved, so the last copy of the data may be in their memory. If the directories were renamed, rename them back; " +
		"restoring copies does not help. Otherwise start the members that are down. If none of those has its data, take a backup now. " +
		"Only after connect backup verify has passed, stop all nodes, and follow all steps of \"Restore\" in docs/backup.md, " +
		"which empty their data directories. Do not skip that, even if they were empty. To take the backup:",
		Command: "connect backup --output rescue.backup" + adminArg}}
}

// filesAdvice returns the advice for a file system problem on the member, or nil. m may be nil.
func (r *Row) filesAdvice(rows []Row, m *admin.Membership, adminArg string) *Advice {
	switch {
	case r.status.Files.LogDeleted:
		return r.deletedLogAdvice(rows, m, adminArg)
	case r.status.Files.NoInodes:
		return &Advice{Situation: NoInodes, Text: fmt.Sprintf("The disk of member %d has no inodes left (df -i): delete unrelated files "+
			"of any size from it. The member resumes automatically.", r.ID)}
	case r.status.Files.SnapshotsDenied != "":
		return &Advice{Situation: SnapshotsDenied, Text: fmt.Sprintf("Member %d cannot write snapshots, which it needs for backups, for "+
			"lagging peers and, unless its state is on disk, to keep its log from growing. "+
			"Snapshots resume automatically once you fix this error: %s", r.ID, r.status.Files.SnapshotsDenied)}
	}
	return nil
}

// deletedLogAdvice covers a running member whose WAL was deleted. After a restart it cannot vote until a quorum has readmitted
// it, so such members must be restarted one at a time, and only while all other voters are available.
func (r *Row) deletedLogAdvice(rows []Row, m *admin.Membership, adminArg string) *Advice {
	var repairFirst []uint64
	isLast := true
	for _, other := range rows {
		if !other.member || other.ID == r.ID {
			continue
		}
		isLearner := m != nil && slices.Contains(admin.IDsOf(m.Learners), other.ID) && !slices.Contains(m.NewDisks, other.ID)
		isMissing := !other.hasData() || other.NewDisk != "" || other.hasStopped() || other.isPartitioned || other.hasLostReplicas()
		restartsEarlier := other.status.Files.LogDeleted && other.ID < r.ID
		if !isLearner && (isMissing || restartsEarlier) {
			repairFirst = append(repairFirst, other.ID)
		}
		isLast = isLast && !other.status.Files.LogDeleted
	}
	a := &Advice{Situation: LogDeleted, Text: fmt.Sprintf("The log of member %d was deleted or moved while the member was running, "+
		"so its writes are not durable. If the log was renamed, rename it back. If it was replaced with a copy, "+
		"move that stale copy out of the data directory. ", r.ID)}
	const restart = "If the log cannot be moved back, first run connect backup --output rescue.backup. If connect group list shows " +
		"this member as the only voter of a group, keep it running until connect backup verify has passed, and restore the cluster from " +
		"that backup. Otherwise restart the member: it will copy the data from its peers. "
	switch {
	case len(repairFirst) > 0:
		a.Text += fmt.Sprintf("Do not restart this member yet, because the quorum may depend on it: repair %s first.", membersText(repairFirst))
	case isLast:
		a.Text += restart + "To wait until all members are ready:"
		a.Command = waitCommand + adminArg
	default: // waitCommand would block on the other affected members
		a.Text += restart + "connect status then shows when to restart the next member."
	}
	return a
}
