package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// NoAnswer is the situation in which no member responds.
const NoAnswer Situation = "no-answer"

// The situations of one member.
const (
	LoginNeeded  Situation = "login-needed"
	OtherCluster Situation = "other-cluster"
	MemberDown   Situation = "member-down"
	NotAdded     Situation = "not-added"
	NeedsNewID   Situation = "needs-new-id"
	Removed      Situation = "removed"
	DiskFull     Situation = "disk-full"
	CutOff       Situation = "cut-off"
	NotReady     Situation = "not-ready"
)

// Next says what to do about the members of a group, the most urgent first; nothing when all is well. The commands name
// a responding member, so they can be run from any machine.
func Next(answers []Answer, rows []Row, group uint64) []Advice {
	if a := aboutConflicts(rows); a != nil {
		return a
	}
	if a := aboutSplitBrain(rows); a != nil {
		return a
	}
	ask := adminFlag(rows)
	if a := aboutLastCopies(rows, ask); a != nil {
		return a
	}
	list, hasStopped := aboutStops(rows), len(stoppedMembers(rows)) > 0
	serves := slices.ContainsFunc(rows, func(r Row) bool { return r.serves })
	isLed := slices.ContainsFunc(rows, func(r Row) bool { return r.Leader != 0 })
	current := currentGeneration(rows)
	isFull := func(r Row) bool { return r.full && r.Role == "leader" } // a leader that refuses writes
	m := Newest(answers, group)
	if a := aboutLostLogs(answers, rows, m, ask); a != nil {
		return a
	}
	if m == nil && len(rows) > 0 && !slices.ContainsFunc(rows, func(r Row) bool { return r.ID == 0 || !r.isSilent() }) {
		return []Advice{{Situation: NoAnswer, Text: "No member is reachable: " + majorityAdvice +
			". If a node exited on its own, check its log output for the reason."}}
	}
	if m != nil && !serves && !slices.ContainsFunc(rows, isFull) {
		var a *Advice
		if a, rows = aboutLeader(answers, rows, m, ask); a != nil {
			list = append(list, *a)
		}
	}
	if p := placementIn(rows); p != nil {
		list = append(list, p.advice(rows, ask)...)
	}
	for i := range rows {
		r := &rows[i]
		if group != firstGroup && r.lostLog && !r.member { // it may be a member of other groups only
			continue
		}
		a := cmp.Or(r.filesAdvice(rows, m, ask), r.learnerAdvice(m, ask), r.downAdvice(rows, ask),
			r.advice(ask, m != nil && (isLed || hasStopped), current))
		if a != nil && a.waits && r.blocksShard() {
			continue // waiting does not restore the shard's quorum
		}
		if a != nil && (serves || !hasStopped || !a.waits) {
			a.Member = rows[i].ID
			list = append(list, *a)
			if serves && a.Situation == NewDisk {
				list = append(list, r.admitAdvice(ask)...)
			}
		}
	}
	list = append(list, aboutSuccessors(list, rows, ask)...)
	list = append(list, aboutDisks(answers, rows, ask)...)
	list = append(list, aboutMemory(rows, ask)...)
	list = append(list, aboutOtherGroups(rows)...)
	list = append(list, aboutDifferences(rows, group, ask)...)
	list = append(list, aboutSlowMembers(rows, ask)...)
	list = append(list, aboutCertificates(rows)...)
	list = append(list, aboutUsers(rows)...)
	list = append(list, aboutConnections(rows)...)
	for i := range list {
		if group != firstGroup && strings.HasPrefix(list[i].Command, waitCommand) {
			list[i].Command += fmt.Sprintf(" --group %d", group)
		}
	}
	slices.SortStableFunc(list, func(a, b Advice) int {
		switch {
		case a.waits == b.waits:
			return 0
		case b.waits:
			return -1
		}
		return 1
	})
	return list
}

// adminFlag returns the flag that sends a suggested command to a member with data, preferably the leader. If no such member has
// responded, it names one that was too slow, because a command from a node's log must work without a cluster file.
func adminFlag(rows []Row) string {
	for _, fits := range []func(Row) bool{
		func(r Row) bool { return r.Term != 0 && r.serves },
		func(r Row) bool { return r.Term != 0 },
		func(r Row) bool { return r.timedOut && r.Admin != "" },
	} {
		if i := slices.IndexFunc(rows, fits); i >= 0 {
			return " --admin " + Word(rows[i].Admin)
		}
	}
	return ""
}

// isSilent reports whether the member gives no sign that it runs.
func (r *Row) isSilent() bool {
	return r.Role == RoleUnreachable && r.cause == causeSilent
}

// advice says what to do about one member; nil = nothing. mayReplace says that the membership is known and the
// majority is not in doubt. Otherwise a silent node may also be a removed member that is still in the cluster file.
func (r *Row) advice(ask string, mayReplace bool, current string) *Advice {
	switch {
	case r.Healthy, r.onlyDiffers, r.onlySlow, r.ID == 0:
		return nil
	case r.cause == causeNotAsked:
		return &Advice{Situation: NotReady, Text: fmt.Sprintf("Member %d is not yet in this node's membership. To query all members and "+
			"wait until they are ready:", r.ID), Command: waitCommand + ask, waits: true}
	case r.cause == causeDenied:
		return r.loginAdvice()
	case r.cause == causeOtherCluster:
		return &Advice{Situation: OtherCluster, Text: fmt.Sprintf("The node at the address of member %d belongs to another cluster: "+
			"check the cluster ID and the addresses in the cluster file. If the cluster ID was edited, revert the edit: "+
			"a cluster cannot be renamed.", r.ID)}
	case r.cannotStart():
		return r.cannotStartAdvice(ask)
	case r.cause == causeTLS:
		return r.tlsAdvice()
	case r.isSilent() && r.peerConnected && !r.timedOut: // a frozen process also keeps its connections
		return r.adminMovedAdvice(ask)
	case r.isSilent() && (!mayReplace || r.blocksShard()):
		return &Advice{Situation: MemberDown, Text: fmt.Sprintf("%s, unless it was removed. If it exited on its own, check its log output "+
			"for the reason. %s. To wait until all members are ready:", r.startIt(), lastResort), Command: waitCommand + ask}
	case r.isSilent():
		return &Advice{Situation: MemberDown, Text: fmt.Sprintf("%s, or with an empty directory if the data is lost. If it exited on its "+
			"own, check its log output. If it is still running, check its log output, the network and the addresses in its cluster file. "+
			"Only if its machine is permanently lost, see \"Replace a machine\" in docs/members.md. "+
			"To wait until all members are ready:", r.startIt()),
			Command: waitCommand + ask}
	case r.hasConflict: // with a later generation; aboutConflicts covers the rest
		return r.generationAdvice(current)
	case r.keepsFormerData() && mayReplace && r.Generation != current && current != severalGenerations:
		return r.generationAdvice(current)
	case r.Role == admin.StateWaiting && r.NewDisk == "", r.lostLog && !r.member,
		r.Role == admin.StateRemoved && r.isEmpty && !r.member: // it is about to begin a new log
		return &Advice{Situation: NotAdded, Text: fmt.Sprintf("Node %d is waiting to be added. If it should replace a member, "+
			"see \"Replace a machine\" in docs/members.md instead.", r.ID),
			Command: "connect member add " + Word(r.Admin) + ask}
	case r.NewDisk != "" && !r.full && r.Role != "failed":
		return r.newDiskAdvice(ask)
	case r.Role == admin.StateRefused:
		return r.newIDAdvice("restarted with a different data directory and is excluded from the cluster. If the other members were "+
			"bootstrapped by mistake, restart them with their previous directories and skip the following steps", ask)
	case r.Role == admin.StateRemoved && r.Groups.Groups == 0:
		return &Advice{Situation: Removed, Text: fmt.Sprintf("Node %d was removed and will not rejoin automatically: stop it and move its "+
			"data directory aside. To add it again, start it with an empty directory; connect status then shows the command to run.", r.ID)}
	case !r.member: // it has left only this group
		return nil
	case r.full, r.Error == memoryProblem: // see aboutDisks and aboutMemory
		return nil
	case r.Role == RoleNone, r.Stop != nil: // see aboutStops
		return nil
	}
	if a := cmp.Or(r.generationAdvice(current), r.movedAdvice(ask), r.peerCAAdvice()); a != nil {
		return a
	}
	if r.missesLeader {
		return &Advice{Situation: CutOff, Text: fmt.Sprintf("Member %d is running but receives no messages from the leader. "+
			"If this persists, check the network between their peer addresses in both directions, and check their log output for errors. "+
			"To wait until all members are ready:", r.ID),
			Command: waitCommand + ask}
	}
	if r.Role == "leader" && !r.serves {
		return &Advice{Situation: NotReady, Text: fmt.Sprintf("Member %d is the leader but is not serving; its status shows the reason. "+
			"If the state machine is blocked, a slow command such as a script is running. If this persists or the member does not catch "+
			"up, see \"A leader that does not serve\" in docs/incidents.md. "+
			"To wait until all members are ready:", r.ID), Command: waitCommand + ask, waits: true}
	}
	return &Advice{Situation: NotReady, Text: fmt.Sprintf("Member %d is not ready yet; its status shows the reason. "+
		"To wait until all members are ready:", r.ID), Command: waitCommand + ask, waits: true}
}

// newIDAdvice is for a node that cannot come back under the id of its member.
func (r *Row) newIDAdvice(why, ask string) *Advice {
	return &Advice{Situation: NeedsNewID, Text: fmt.Sprintf("Node %d %s. Stop the node and keep its data directory. Start it with an "+
		"empty directory, join = true and a previously unused ID, then use it to replace member %d.", r.ID, why, r.ID),
		Command: r.replaceCommand(ask)}
}
