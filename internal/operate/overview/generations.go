package overview

import (
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Situations caused by a restore or recovery that did not include all members.
const (
	GenerationMismatch Situation = "generations-differ"
	EarlierGeneration  Situation = "earlier-generation"
	LaterGeneration    Situation = "later-generation"
	RestoredAgain      Situation = "restored-again"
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
		if r.Leader != 0 { // the leader itself may be unreachable from here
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

// retainsGeneration reports whether the node lost its log but kept its generation, so that members of another generation never
// admit it. A waiting node may be empty, in which case it adopts their generation on first contact.
func (r *Row) retainsGeneration() bool { return r.lostLog && r.Role != admin.StateWaiting }

// mixedGenerationsAdvice applies if there is no current generation. An unreachable member may complete one generation's quorum,
// and a restore would lose that generation's writes.
func mixedGenerationsAdvice(rows []Row) *Advice {
	step := "Stop all members"
	if slices.ContainsFunc(rows, func(r Row) bool { return r.member && r.Role == RoleUnreachable }) {
		step = "First restart the unreachable members, which may restore quorum. Only if they are permanently lost, stop the others"
	}
	return &Advice{Situation: GenerationMismatch, Text: "The cluster is unavailable because its members come from different restores or " +
		"recoveries (generations) and reject each other. If a restore is in progress, complete it. Otherwise each member may have " +
		"writes that no backup has. " + step + ", keep a copy of each data directory, and restore all of them from the newest backup " +
		"that passes connect backup verify: follow all steps of \"Restore\" in docs/backup.md."}
}

// generationAdvice returns the advice for a member whose data comes from a different restore or recovery, or nil.
func (r *Row) generationAdvice(current string) *Advice {
	switch isBound := r.hasData() || r.retainsGeneration(); {
	case isBound && r.Generation < current:
		return &Advice{Situation: EarlierGeneration, Text: fmt.Sprintf("Member %d has data from an earlier generation and is excluded: "+
			"the cluster was restored or recovered without it. It may have the only copy of some writes. If that was a mistake, "+
			"keep all data directories, and see \"Copy lost data back\" in docs/incidents.md. To make it rejoin, %s", r.ID, rejoinEmpty)}
	case isBound && r.Generation > current:
		return &Advice{Situation: LaterGeneration, Text: fmt.Sprintf("Member %d was restored or recovered without the other members, "+
			"so each side may have the only copy of some writes. First keep a copy of every data directory. Then choose the side to "+
			"keep: see \"A member of a later generation\" in docs/incidents.md.", r.ID)}
	case r.isPartitioned && r.newDir && r.code == errcode.RejectsPeers:
		return &Advice{Situation: RestoredAgain, Text: fmt.Sprintf("Member %d rejects the serving members because their data directories "+
			"have changed. It may have the only copy of some writes. If they run on the wrong directories, restart them on the "+
			"right ones. Only if they were deliberately restored again without it, %s", r.ID, rejoinEmpty)}
	}
	return nil
}
