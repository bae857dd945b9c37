package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/operate/admin"
)

func newMemberRemove() *cobra.Command {
	var force bool
	command := &cobra.Command{Use: "remove ID...", Args: wantSome(checkIDs),
		Short: "Take members out, all at once",
		Long: `Take members out, all at once. A leader hands over first. A node that was removed serves
nobody any more and can be stopped; it can only come back with an empty directory.

What would leave fewer than half of the voters has to be confirmed: on a terminal with a yes, elsewhere
with --force.`}
	command.Flags().BoolVar(&force, "force", false, "also when few voters are left")
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, args []string) error {
		list, err := parseIDs(args)
		if err == nil {
			err = c.checkMembers(ctx, group, list, wasMember)
		}
		if err == nil && !force {
			force, err = c.confirmRemoval(ctx, group, list)
		}
		if err != nil {
			return err
		}
		remove := removePlan(list, force)
		return c.follow(ctx, group, groupOrder{rest: remove, last: remove})
	})
}

// checkMembers refuses ids that no group has, or that none has had, as has says. Without a group it looks at
// the first one, which every member joins first and leaves last, and then at all others.
func (c *cluster) checkMembers(ctx context.Context, group uint64, list []uint64,
	has func(m *admin.Membership, id uint64) bool) error {
	m, err := c.reach(ctx, max(group, firstGroup), func(*admin.Membership) (admin.ChangeRequest, error) {
		return admin.ChangeRequest{}, nil
	})
	if err != nil {
		return err
	}
	unknown := slices.DeleteFunc(slices.Clone(list), func(id uint64) bool { return has(m, id) })
	if len(unknown) > 0 && group == 0 {
		err = c.everyGroup(ctx, func(_ *admin.Status, g *admin.Group) {
			unknown = slices.DeleteFunc(unknown, func(id uint64) bool { return isMember(&g.Membership, id) })
		})
	}
	switch {
	case err != nil:
		return err
	case len(unknown) == 0:
		return nil
	case group != 0:
		return bad("group %d has no member %s; the members are %s", group, ids(unknown), ids(memberIDs(m)))
	}
	return bad("no group has a member %s; the members are %s", ids(unknown), ids(memberIDs(m)))
}

// wasMember reports whether a group has or had a member. An older node does not tell which it had.
func wasMember(m *admin.Membership, id uint64) bool {
	return isMember(m, id) || m.Removed == nil || slices.Contains(m.Removed, id)
}

func memberIDs(m *admin.Membership) []uint64 {
	list := idsOf(slices.Concat(m.Voters, m.Learners))
	slices.Sort(list)
	return list
}

// confirmRemoval asks whether members are to be removed that leave few voters. It reports false when there is
// no need to ask.
func (c *cluster) confirmRemoval(ctx context.Context, group uint64, list []uint64) (confirmed bool, err error) {
	var few error
	remove := removePlan(list, false)
	newest := make(map[uint64]*admin.Membership)
	err = c.everyGroup(ctx, func(_ *admin.Status, g *admin.Group) {
		m := newest[g.Group]
		if len(g.Membership.Voters) > 0 && (m == nil || m.Version < g.Membership.Version) {
			newest[g.Group] = &g.Membership
		}
	})
	if err != nil {
		return false, err
	}
	for id, m := range newest {
		if group != 0 && group != id {
			continue
		}
		_, err := remove(m)
		if _, is := errors.AsType[*fewLeftError](err); is {
			few = fmt.Errorf("group %d: %w", id, err)
		}
	}
	if few == nil {
		return false, nil
	}
	if c.yes(ctx, few) {
		return true, nil
	}
	return false, bad("not done: %w", few)
}

// yes asks on the terminal, if there is one, whether to go on in spite of a warning.
func (c *cluster) yes(ctx context.Context, warning error) bool {
	in := c.InOrStdin()
	if !isTerminal(in) || !isTerminal(c.ErrOrStderr()) {
		return false
	}
	c.say("%v\ngo on? [y/N]", warning)
	said := make(chan string, 1)
	go func() { // ends with the process at the latest
		line, _ := bufio.NewReader(in).ReadString('\n') // what cannot be read is no yes
		said <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case word := <-said:
		return word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}
