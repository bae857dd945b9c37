package overview

import (
	"fmt"
	"slices"
)

// The situations of a member whose data directory was changed by another program.
const (
	LogDeleted      Situation = "log-deleted"
	AllLogsDeleted  Situation = "all-logs-deleted"
	SnapshotsDenied Situation = "snapshots-denied"
	NoInodes        Situation = "no-inodes"
)

// aboutLastCopies returns the only advice while all running members that have data have it only in memory, else nil. A restart,
// which helps in most other situations, would lose the data.
func aboutLastCopies(rows []Row, ask string) []Advice {
	isDeleted := func(r Row) bool { return r.member && r.files.LogDeleted }
	isWhole := func(r Row) bool { return r.member && r.hasData() && !r.lostLog && !r.files.LogDeleted }
	if !slices.ContainsFunc(rows, isDeleted) || slices.ContainsFunc(rows, isWhole) {
		return nil
	}
	return []Advice{{Situation: AllLogsDeleted, Text: "Do not stop or restart any member: the logs of all that answer were deleted or " +
		"moved, and their memory may hold the last copy of the data. If the directories were renamed, rename them back; copies do not " +
		"help. Otherwise start the members that are down. If none of them has its data, take a backup now, and restore it as " +
		"docs/backup.md says:",
		Command: "connect backup --output rescue.backup" + ask}}
}

// filesAdvice says what to do about the files of a member; nil = nothing is wrong with them.
func (r *Row) filesAdvice(ask string) *Advice {
	switch {
	case r.files.LogDeleted:
		return &Advice{Situation: LogDeleted, Text: fmt.Sprintf("The log of member %d was deleted or moved while it runs, so what it "+
			"stores is not durable. If it was renamed, rename it back. If a copy was put in its place, delete that: it is out of date. "+
			"Unless the log is back, start the members that are down, and then restart this one: it copies the data from the others. "+
			"Restart one member at a time, and wait in between:", r.ID),
			Command: waitCommand + ask}
	case r.files.NoInodes:
		return &Advice{Situation: NoInodes, Text: fmt.Sprintf("The disk of member %d has no inodes left (df -i): delete files of other "+
			"programs there, however small. The member resumes by itself.", r.ID)}
	case r.files.SnapshotsDenied != "":
		return &Advice{Situation: SnapshotsDenied, Text: fmt.Sprintf("The log of member %d only grows. Correct this, and the "+
			"member resumes by itself: %s", r.ID, r.files.SnapshotsDenied)}
	}
	return nil
}
