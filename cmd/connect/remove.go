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
	var list []uint64
	var force, cancel bool
	command := &cobra.Command{Use: "remove ID...", Args: wantIDs(cobra.MinimumNArgs(1), &list),
		Short: "Remove members from the cluster",
		Long: `Remove members in a single membership change. A leader transfers leadership first. A removed node
no longer serves clients and can be stopped. It can be added again only with an empty data directory,
and if its ID is at most 65535. The leader rejects the removal unless a quorum of the remaining members responds.

If fewer than half of the voters would remain, the command prompts for confirmation. When not running
in a terminal, confirm with --force.

In a sharded cluster, the members are decommissioned first: the command waits until their replicas have
moved to other nodes. The moves continue if the command is interrupted. Run it again to complete the
removal, or with --cancel to keep the members.`}
	command.Flags().BoolVar(&cancel, "cancel", false, "stop decommissioning the members, and keep them in the sharded cluster")
	command.Flags().BoolVar(&force, "force", false, "skip the confirmation when fewer than half of the voters would remain")
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, _ []string) error {
		if cancel {
			return c.cancelRemoval(ctx, list)
		}
		err := c.checkMembers(ctx, group, list, wasMember)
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
		return fmt.Errorf("cannot remove all voters: the voters are %s", overview.IDs(voters))
	case force || 2*len(left) >= len(voters):
		return nil
	case len(left) == 1:
		return &fewLeftError{fmt.Sprintf("of the %d voters (%s), only member %d would remain, "+
			"holding the only copy of the data", len(voters), overview.IDs(voters), left[0])}
	}
	return &fewLeftError{fmt.Sprintf("of the %d voters (%s), fewer than half would remain (only members %s)",
		len(voters), overview.IDs(voters), overview.IDs(left))}
}

// fewLeftError says that a removal would leave so few voters that it has to be confirmed.
type fewLeftError struct{ text string }

func (e *fewLeftError) Error() string { return e.text + "; to proceed anyway, add --force" }

// confirmRemoval asks the operator to confirm a removal that leaves some group few voters. It returns false and no
// error if no group needs that.
func (c *cluster) confirmRemoval(ctx context.Context, group uint64, list []uint64) (confirmed bool, err error) {
	var few error
	newest, err := c.memberships(ctx)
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
	c.Logf("%v\ncontinue? [y/N]", warning)
	readLine := func() (string, error) { return bufio.NewReader(in).ReadString('\n') }
	line, _ := cli.UntilInterrupted(ctx, readLine) // an interrupt or a read error counts as no
	word := strings.ToLower(strings.TrimSpace(line))
	return word == "y" || word == "yes"
}
