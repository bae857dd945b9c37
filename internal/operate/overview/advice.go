package overview

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The situations of a cluster as a whole.
const (
	TwoClusters       Situation = "two-clusters"
	NoAnswer          Situation = "no-answer"
	NoMajority        Situation = "no-majority"
	NoLeader          Situation = "no-leader"
	GenerationsDiffer Situation = "generations-differ"
)

// The situations of one member.
const (
	LoginNeeded       Situation = "login-needed"
	OtherCluster      Situation = "other-cluster"
	MemberDown        Situation = "member-down"
	NotAdded          Situation = "not-added"
	NeedsNewID        Situation = "needs-new-id"
	Removed           Situation = "removed"
	DiskFull          Situation = "disk-full"
	EarlierGeneration Situation = "earlier-generation"
	LaterGeneration   Situation = "later-generation"
	NotReady          Situation = "not-ready"
)

// Next says what to do about the members of a group, the most urgent first; nothing when all is well. The commands name
// a responding member, so they can be run from any machine.
func Next(answers []Answer, rows []Row, group uint64) []Advice {
	if a := aboutNamesakes(rows); a != nil {
		return a
	}
	ask := ""
	for _, r := range rows {
		if r.Term != 0 && (ask == "" || r.serves) {
			ask = " --admin " + Word(r.Admin)
		}
	}
	if a := aboutLastCopies(rows, ask); a != nil {
		return a
	}
	list, hasStopped := aboutStops(rows), len(stoppedMembers(rows)) > 0
	serves := slices.ContainsFunc(rows, func(r Row) bool { return r.serves })
	current := currentGeneration(rows)
	isFull := func(r Row) bool { return r.full && r.Role == "leader" } // a leader that refuses writes
	m := Newest(answers, group)
	if a := aboutLostLogs(rows, m); a != nil {
		return a
	}
	if m == nil && len(rows) > 0 && !slices.ContainsFunc(rows, func(r Row) bool { return r.ID == 0 || !r.isSilent() }) {
		return []Advice{{Situation: NoAnswer, Text: "No member answers: " + majorityAdvice + "."}}
	}
	if m != nil && !serves && !slices.ContainsFunc(rows, isFull) {
		if e, ok := errors.AsType[*MajorityError](Majority(m, ofVoters(m, answers))); ok && !e.Stopped {
			list = append(list, Advice{Situation: NoMajority, Text: fmt.Sprintf("No majority: nothing can be changed without %d of the "+
				"voters %s. Now %s.", len(m.Voters)/2+1, IDs(idsOf(m.Voters)), majorityAdvice)})
			rows = slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return r.cause != causeTLS }) // the others are not to be replaced
		} else if current == severalGenerations {
			list = append(list, Advice{Situation: GenerationsDiffer, Text: "No leader serves, because the members have data of " +
				"several generations, and these do not talk to each other. Stop them, put their data directories aside, and restore all " +
				"of them from the same backup: see docs/backup.md."})
			rows = slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return r.hasData() })
		} else if !hasStopped {
			list = append(list, Advice{Situation: NoLeader, Text: "A majority answers, and no leader serves yet. An election takes about a " +
				"second; if there is none for longer, the events tell why.", Command: "connect events" + ask})
		}
	}
	for i := range rows {
		r := &rows[i]
		if a := cmp.Or(r.filesAdvice(ask), r.learnerAdvice(m, ask), r.advice(ask, m != nil, current)); a != nil && (serves || !hasStopped || !a.waits) {
			a.Member = rows[i].ID
			list = append(list, *a)
		}
	}
	list = append(list, aboutDisks(answers, rows, ask)...)
	list = append(list, aboutDifferences(rows, group, ask)...)
	list = append(list, aboutSlowMembers(rows, ask)...)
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

// aboutNamesakes returns the only advice while the rows may be of two clusters, nil when they are not. Any command could move a
// node from one of them into the other.
func aboutNamesakes(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.namesake {
			list = append(list, Advice{Situation: TwoClusters, Member: r.ID, Text: fmt.Sprintf("The cluster file of node %d seems to "+
				"name nodes of two clusters with the same id. Check its addresses before you change any member: see \"Two clusters "+
				"with one id\" in docs/incidents.md.", r.ID)})
		}
	}
	return list
}

// severalGenerations is the result of currentGeneration when it cannot decide. It is not a valid generation.
const severalGenerations = "several"

// currentGeneration returns the latest generation that has a leader. Without a leader it returns the generation that
// all members share, or severalGenerations.
func currentGeneration(rows []Row) string {
	all, leading := map[string]bool{}, map[string]bool{}
	for _, r := range rows {
		if r.member && r.hasData() {
			all[r.Generation] = true
		}
		if r.Leader != 0 { // the leader may be reachable for its members, though not from here
			leading[r.Generation] = true
		}
	}
	if len(leading) == 0 && len(all) > 1 {
		return severalGenerations
	}
	if len(leading) == 0 {
		leading = all
	}
	return slices.Max(append(slices.Collect(maps.Keys(leading)), ""))
}

// hasData reports whether the member belongs to a generation. A member with an empty directory adopts the generation of
// the others.
func (r *Row) hasData() bool { return r.Term != 0 }

// ofVoters returns an answer for each voter.
func ofVoters(m *admin.Membership, answers []Answer) (voters []Answer) {
	for _, v := range m.Voters {
		i := slices.IndexFunc(answers, func(a Answer) bool { return a.Member.ID == v.ID })
		if i < 0 {
			voters = append(voters, Answer{Member: v, Err: errDisplaced})
			continue
		}
		voters = append(voters, answers[i])
	}
	return voters
}

// isSilent reports whether the member gives no sign that it runs.
func (r *Row) isSilent() bool {
	return r.Role == RoleUnreachable && r.cause == causeSilent
}

// advice says what to do about one member; nil = nothing. If the membership is not known, a silent node may be a
// removed member that is still in the cluster file.
func (r *Row) advice(ask string, known bool, current string) *Advice {
	switch {
	case r.Healthy, r.onlyDiffers, r.onlySlow, r.ID == 0:
		return nil
	case r.cause == causeDenied:
		return &Advice{Situation: LoginNeeded, Text: fmt.Sprintf("Member %d runs, and does not tell whoever asks how it is: show it a "+
			"token or a certificate that it takes (docs/security.md).", r.ID)}
	case r.cause == causeOtherCluster:
		return &Advice{Situation: OtherCluster, Text: fmt.Sprintf("At the address of member %d there is a node of another cluster: "+
			"check the cluster id and the addresses in the cluster file.", r.ID)}
	case r.cannotStart():
		return r.cannotStartAdvice(ask)
	case r.cause == causeTLS:
		return r.tlsAdvice()
	case r.isSilent() && !known:
		return &Advice{Situation: MemberDown, Text: fmt.Sprintf("Member %d does not answer: start it on its data directory, unless "+
			"it was removed.", r.ID)}
	case r.isSilent():
		return &Advice{Situation: MemberDown, Text: fmt.Sprintf("Member %d does not answer: start it on its data directory, or on an "+
			"empty one if that is lost. If it runs, check the network. Only if its machine is gone for good, see \"Replace a machine\" "+
			"in docs/members.md. To wait until all serve:", r.ID), Command: waitCommand + ask}
	case r.Role == admin.StateWaiting && r.NewDisk == "", r.lostLog && !r.member:
		return &Advice{Situation: NotAdded, Text: fmt.Sprintf("Node %d waits to be added.", r.ID),
			Command: "connect member add " + Word(r.Admin) + ask}
	case r.NewDisk != "" && !r.full && r.Role != "failed":
		return r.newDiskAdvice(ask)
	case r.Role == admin.StateRefused:
		return r.newIDAdvice("has come back with another data directory, and takes part in nothing", ask)
	case r.Role == admin.StateRemoved:
		return &Advice{Situation: Removed, Text: fmt.Sprintf("Node %d is no member any more: stop it, and delete its directory.", r.ID)}
	case !r.member: // it has left only this group
		return nil
	case r.full: // see aboutDisks
		return nil
	case r.Role == RoleNone, r.Stop != nil: // see aboutStops
		return nil
	case r.hasData() && r.Generation < current:
		return &Advice{Situation: EarlierGeneration, Text: fmt.Sprintf("Member %d has the data of an earlier generation, and takes "+
			"part in nothing: the cluster was restored or recovered without it. Stop it, put its data directory aside, and start it on an "+
			"empty one.", r.ID)}
	case r.hasData() && r.Generation > current:
		return &Advice{Situation: LaterGeneration, Text: fmt.Sprintf("Member %d was restored or recovered, and the members that serve "+
			"were not, or from another backup. Either stop these and restore them from the same backup, or stop member %d, put its data "+
			"directory aside, and start it on an empty one.", r.ID, r.ID)}
	}
	return &Advice{Situation: NotReady, Text: fmt.Sprintf("Member %d does not serve yet, and says what it waits for. To wait until "+
		"all serve:", r.ID), Command: waitCommand + ask, waits: true}
}

// newIDAdvice is for a node that cannot come back under the id of its member.
func (r *Row) newIDAdvice(why, ask string) *Advice {
	return &Advice{Situation: NeedsNewID, Text: fmt.Sprintf("Node %d %s. Stop it, start it with an empty directory, with join = true "+
		"and an id that was never used, and put it in the place of member %d.", r.ID, why, r.ID), Command: r.replaceCommand(ask)}
}
