package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/escape"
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
		remove := func(m *admin.Membership) (admin.ChangeRequest, error) {
			return admin.ChangeRequest{Remove: list}, checkVotersLeft(m, list, force)
		}
		return c.changeGroups(ctx, group, groupOrder{rest: remove, last: remove})
	})
}

// checkVotersLeft refuses a removal that leaves a group no voter, and without force one that leaves fewer than half of them.
func checkVotersLeft(m *admin.Membership, remove []uint64, force bool) error {
	voters := voterIDs(m)
	left := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return slices.Contains(remove, id) })
	switch {
	case len(left) == 0:
		return fmt.Errorf("nobody would be left: the voters are %s", overview.IDs(voters))
	case force || 2*len(left) >= len(voters):
		return nil
	case len(left) == 1:
		return &fewLeftError{fmt.Sprintf("of the %d voters %s one would be left, member %d, and the "+
			"only copy of the data with it", len(voters), overview.IDs(voters), left[0])}
	}
	return &fewLeftError{fmt.Sprintf("of the %d voters %s only %s would be left, fewer than half",
		len(voters), overview.IDs(voters), overview.IDs(left))}
}

// fewLeftError says that a removal would leave so few voters that it has to be confirmed.
type fewLeftError struct{ text string }

func (e *fewLeftError) Error() string { return e.text + "; if that is what you want, add --force" }

// confirmRemoval asks the operator to confirm a removal that leaves some group few voters. It returns false and no
// error if no group needs that.
func (c *cluster) confirmRemoval(ctx context.Context, group uint64, list []uint64) (confirmed bool, err error) {
	var few error
	newest := make(map[uint64]*admin.Membership)
	err = c.EveryGroup(ctx, func(_ *admin.Status, g *admin.Group) {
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
		err := checkVotersLeft(m, list, false)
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
	return false, cli.Failf("not done: %w", few)
}

// yes asks on the terminal, if there is one, whether to go on in spite of a warning.
func (c *cluster) yes(ctx context.Context, warning error) bool {
	in := c.InOrStdin()
	if !cli.IsTerminal(in) || !cli.IsTerminal(escape.Raw(c.ErrOrStderr())) {
		return false
	}
	c.Say("%v\ngo on? [y/N]", warning)
	said := make(chan string, 1)
	go func() { // ends with the process at the latest
		line, _ := bufio.NewReader(in).ReadString('\n') // a read error counts as no
		said <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case word := <-said:
		return word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}
