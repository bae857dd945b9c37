package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The situations after a restore or a recovery that has not included all members.
const (
	GenerationsDiffer Situation = "generations-differ"
	EarlierGeneration Situation = "earlier-generation"
	LaterGeneration   Situation = "later-generation"
	RestoredAgain     Situation = "restored-again"
)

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

// keepsFormerData reports whether the node has lost its log, and keeps the generation of its directory: members of another
// generation never admit it. A node that waits may be empty, and then adopts theirs when they reach it.
func (r *Row) keepsFormerData() bool { return r.lostLog && r.Role != admin.StateWaiting }

// aboutGenerations is the advice when currentGeneration cannot decide. A member that does not answer may complete a majority of one
// generation, whose writes a restore would lose.
func aboutGenerations(rows []Row) *Advice {
	step := "Stop them"
	if slices.ContainsFunc(rows, func(r Row) bool { return r.member && r.Role == RoleUnreachable }) {
		step = "First bring back the members that do not answer: they may complete a majority. Only if they are gone for good, stop the others"
	}
	return &Advice{Situation: GenerationsDiffer, Text: "No leader serves, because the members have data of several generations, and " +
		"these do not talk to each other. " + step + ", put their data directories aside, and restore all of them from the same backup, " +
		"the newest that connect backup verify accepts: see docs/backup.md."}
}

// generationAdvice says what to do about a member whose data does not fit that of the others; nil if it fits.
func (r *Row) generationAdvice(current string) *Advice {
	switch isBound := r.hasData() || r.keepsFormerData(); {
	case isBound && r.Generation < current:
		return &Advice{Situation: EarlierGeneration, Text: fmt.Sprintf("Member %d has the data of an earlier generation, and takes "+
			"part in nothing: the cluster was restored or recovered without it. Stop it, put its data directory aside, and start it on an "+
			"empty one.", r.ID)}
	case isBound && r.Generation > current:
		return &Advice{Situation: LaterGeneration, Text: fmt.Sprintf("Member %d was restored or recovered, and the other members "+
			"were not, or from another backup. Either stop these, put their data directories aside and restore them from the same "+
			"backup, or stop member %d, put its data directory aside, and start it on an empty one.", r.ID, r.ID)}
	case r.missesLeader && r.newDir && strings.Contains(r.Error, "this node refuses others"): // in the words of package node
		return &Advice{Situation: RestoredAgain, Text: fmt.Sprintf("Member %d knows the members that serve with other data directories. "+
			"If they were restored again without it, it may have writes that they lack: stop it, put its data directory aside and keep "+
			"that, and start it on an empty one.", r.ID)}
	}
	return nil
}
