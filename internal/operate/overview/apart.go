package overview

import (
	"fmt"
	"slices"
)

// BeganApart is the situation in which the node at a member's address has begun a cluster of its own, with the same id.
const BeganApart Situation = "began-apart"

// markApart makes the members unhealthy that others have found to be of another cluster. Such a node may take itself for healthy.
func markApart(rows []Row, answers []Answer) {
	for i := range rows {
		r := &rows[i]
		for _, a := range answers {
			if a.Status == nil || a.Status.BeganApart[r.ID] == 0 || r.incarnation != 0 && r.incarnation != a.Status.BeganApart[r.ID] {
				continue
			}
			r.apartFrom = append(r.apartFrom, a.Status.Self.ID)
			r.member, r.Healthy, r.serves, r.onlyDiffers, r.onlySlow = true, false, false, false, false
			if r.Error == "" {
				r.Error = "its data directory began as another cluster with the same id"
			}
		}
	}
}

// aboutApart returns the only advice while a member is of another cluster, else nil. It tells to empty a directory only if the
// cluster that misses the member has a leader, and is not reported itself.
func aboutApart(rows []Row) (list []Advice) {
	for _, r := range rows {
		if len(r.apartFrom) == 0 {
			continue
		}
		i := slices.IndexFunc(rows, func(other Row) bool {
			return other.Leader != 0 && len(other.apartFrom) == 0 && slices.Contains(r.apartFrom, other.ID)
		})
		text := fmt.Sprintf("The node at the address of member %d began as another cluster with the same id, and the other members (%s) "+
			"refuse it. What clients have written to it is only there. ", r.ID, IDs(slices.Sorted(slices.Values(r.apartFrom))))
		a := Advice{Situation: BeganApart, Member: r.ID, Text: text + "Start the members that are down, and ask again. If this lasts, " +
			"change no member, and decide which cluster stays: see \"A member that began a cluster of its own\" in docs/incidents.md."}
		if i >= 0 {
			a.Text = text + "If the address is wrong, correct it. Otherwise stop that node, put its data directory aside and keep it, give " +
				"it the cluster file of the others, and start it on an empty directory. Then copy its writes back: see \"A member that " +
				"began a cluster of its own\" in docs/incidents.md. To wait until all serve:"
			a.Command = waitCommand + " --admin " + Word(rows[i].Admin)
		}
		list = append(list, a)
	}
	return list
}
