package overview

import (
	"fmt"
	"slices"
)

// aboutSuccessors offers to put a node that waits to be added in the place of the only member that is down. Adding it would
// leave that member a voter. list is the advice so far.
func aboutSuccessors(list []Advice, rows []Row, ask string) (more []Advice) {
	down := slices.DeleteFunc(slices.Clone(list), func(a Advice) bool { return a.Situation != MemberDown })
	if len(down) != 1 || !slices.ContainsFunc(rows, func(r Row) bool { return r.serves }) {
		return nil
	}
	if slices.ContainsFunc(rows, func(r Row) bool { return r.blocksShard() }) {
		return nil // the replacement could not complete
	}
	for _, r := range rows {
		if !r.member && slices.ContainsFunc(list, func(a Advice) bool { return a.Situation == NotAdded && a.Member == r.ID }) {
			more = append(more, Advice{Situation: NotAdded, Member: r.ID, Text: fmt.Sprintf("Only if the machine of member %d is "+
				"permanently lost and node %d should replace it, run this command instead of adding the node:", down[0].Member, r.ID),
				Command: fmt.Sprintf("connect member replace %d=%s%s", down[0].Member, Word(r.Admin), ask)})
		}
	}
	return more
}
