package overview

import "fmt"

// ApplyBacklog means that a member's unapplied entries represent a large part of the request timeout.
const ApplyBacklog Situation = "apply-backlog"

func backlogAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.member && r.status.Overloaded && r.onlyDegraded {
			list = append(list, Advice{Situation: ApplyBacklog, Member: r.ID, Text: fmt.Sprintf("Member %d applies writes late. "+
				"Look for slow writes, reads or snapshots, or reduce the load. If the others keep up, check its CPU. "+
				"See \"Overload\" in docs/incidents.md.", r.ID)})
		}
	}
	return list
}
