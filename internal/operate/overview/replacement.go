package overview

import (
	"fmt"
	"slices"
)

// replacementAdvice suggests replacing the only down member with a node that is waiting to be added. Merely adding the node would
// leave the down member as a voter. list is the advice collected so far.
func replacementAdvice(list []Advice, rows []Row, adminArg string) (more []Advice) {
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
				Command: fmt.Sprintf("connect member replace %d=%s%s", down[0].Member, ShellQuote(r.Admin), adminArg)})
		}
	}
	return more
}
