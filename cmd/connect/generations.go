package main

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
)

// printGenerations lists the members by cluster generation, unless all are in generation 0.
func (c *cluster) printGenerations(rows []overview.Row) {
	members := map[string][]uint64{}
	for _, r := range rows {
		if r.Role != overview.RoleUnreachable {
			members[r.Generation] = append(members[r.Generation], r.ID)
		}
	}
	if len(members) == 0 || len(members) == 1 && len(members[""]) > 0 {
		return
	}
	for _, generation := range slices.Sorted(maps.Keys(members)) {
		c.Printf("generation %s: members %s\n", cmp.Or(generation, "0"), overview.IDs(members[generation]))
	}
}

// printConflict prints a line for each cluster UUID, if there are several.
func (c *cluster) printConflict(rows []overview.Row) {
	histories := overview.Histories(rows)
	if len(histories) < 2 {
		return
	}
	for _, h := range histories {
		age := "restored, recovered, or created by release 0.3 or earlier"
		if !h.Created.IsZero() {
			age = "bootstrapped " + time.Since(h.Created).Round(time.Second).String() + " ago"
		}
		c.Printf("cluster %s: %s, members %s, last index %d\n", h.UUID, age, overview.IDs(h.Members), h.LastIndex)
	}
}
