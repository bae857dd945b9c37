package main

import (
	"context"
	"maps"
	"slices"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// memberships returns the newest membership that any node reports for each group.
func (c *cluster) memberships(ctx context.Context) (map[uint64]*admin.Membership, error) {
	newest := make(map[uint64]*admin.Membership)
	err := c.EveryGroup(ctx, func(_ *admin.Status, g *admin.Group) {
		m := newest[g.Group]
		if len(g.Membership.Voters) > 0 && (m == nil || m.Version < g.Membership.Version) {
			newest[g.Group] = &g.Membership
		}
	})
	return newest, err
}

// warnOfUnjoinedGroups warns of each member of group 1 that lacks another group, and prints the command that adds it. A
// promotion or replacement changes only the groups that a member already has.
func (c *cluster) warnOfUnjoinedGroups(ctx context.Context) {
	groups, err := c.memberships(ctx)
	first := groups[remote.FirstGroup]
	if err != nil || first == nil {
		c.Logf("warning: cannot check that every member has every group; see connect group list")
		return
	}

	for _, m := range slices.Concat(first.Voters, first.Learners) {
		command := "connect member add " + overview.ShellQuote(admin.Dialable(m.Admin, m.Peer))
		if _, votes := first.Find(m.ID); !votes {
			command += " --learner"
		}
		unjoined := slices.DeleteFunc(slices.Sorted(maps.Keys(groups)), func(id uint64) bool { return groups[id].Has(m.ID) })
		if len(unjoined) > 0 {
			c.Logf("warning: member %d does not replicate group %s; to add it, run:\n  %s", m.ID, overview.IDs(unjoined),
				c.ConnectionFlags().Complete(command))
		}
	}
}
