package overview

import (
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// DiskShort is a member whose data has outgrown its disk.
const DiskShort Situation = "disk-short"

// DiskProblem says why a member refuses commands for lack of space when it leads; "" if it refuses none.
func DiskProblem(s *admin.Status) string {
	switch {
	case s.Log.Full:
		return FullDisk
	case s.Disk.Shortage == admin.ShortageOnlySmall:
		return "the disk is nearly full: commands above 1 KiB are rejected"
	case s.Disk.Shortage == admin.ShortageNoCommands:
		return "the disk is nearly full: all writes are rejected"
	}
	return ""
}

// aboutDisks advises on the members that refuse commands for lack of space. Those that do so before their log is full get one
// advice together, because members with equal disks get there together.
func aboutDisks(answers []Answer, rows []Row, ask string) (list []Advice) {
	var short []uint64
	var ended string
	refusesAll, serves, leads := false, false, false
	for _, r := range rows {
		serves = serves || r.serves
		for i := range answers {
			switch s := answers[i].Status; {
			case !r.full || !r.member || r.files.NoInodes || s == nil || answers[i].Member.Admin != r.Admin:
			case s.Log.Full:
				list = append(list, Advice{Situation: DiskFull, Member: r.ID, Text: fmt.Sprintf("The disk of member %d is full: "+
					"free up space for at least one log segment (log.segment) by removing other files or enlarging the disk. "+
					"If du reports less usage than df, a process is holding a deleted file open: find it with lsof +L1. "+
					"The member resumes automatically.%s", r.ID, aboutEnded(r.ID, &s.Disk))})
			default:
				short, ended = append(short, r.ID), ended+aboutEnded(r.ID, &s.Disk)
				refusesAll = refusesAll || s.Disk.Shortage == admin.ShortageNoCommands
				leads = leads || r.Groups.Leading > 0 // a shard, for example, whose replicas are all short of space
			}
		}
	}
	if len(short) == 0 {
		return list
	}
	text := fmt.Sprintf("The data has outgrown the disk of member %s", IDs(short))
	if len(short) > 1 {
		text = fmt.Sprintf("The data has outgrown the disks of members %s", IDs(short))
	}
	switch add := "." + ended + " Enlarge the disk, remove other files from it, or "; {
	case serves && !leads:
		text += "; another member is the leader" + add + "delete data and then run:"
	case refusesAll:
		text += ", and writes are rejected" + add + "stop the clients that add data, run the following command, and then delete data. " +
			"The command re-enables writes even if a snapshot does not fit:"
	default:
		text += ", and commands above 1 KiB are rejected" + add + "stop the clients that add data, delete data, and then run:"
	}
	return append(list, Advice{Situation: DiskShort, Text: text, Command: "connect snapshot " + IDs(short) + " --all-groups" + ask})
}

// aboutEnded names the files that a member no longer reads; "" if there are none.
func aboutEnded(id uint64, d *admin.Disk) string {
	if len(d.Ended) == 0 {
		return ""
	}
	return fmt.Sprintf(" Member %d has %s of archived log files in %s, which you can move to another disk.", id, Bytes(d.EndedBytes),
		strings.Join(d.Ended, " and "))
}
