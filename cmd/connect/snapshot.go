package main

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func newSnapshot() *cobra.Command {
	var group uint64
	var all bool
	command := &cobra.Command{Use: "snapshot ID...", Short: "Trigger a snapshot on members",
		Args: cobra.MinimumNArgs(1),
		Long: `Take a snapshot of a group on each given member in turn, and wait until the snapshots are durable.
A member whose latest snapshot is up to date is skipped. If a member is rejecting writes for lack of disk space, this
command also allows writes to use half of the remaining space, so that you can delete data. Use --all-groups in that
case, because the groups share the disk. If one snapshot fails, the command continues with the others.
A group whose state is on disk commits that state instead, and writes no snapshot file.

Exit codes: 0 success; 1 a snapshot failed; 2 usage error; 3 outcome unknown.`}
	command.Flags().Uint64Var(&group, "group", remote.FirstGroup, "the `id` of the group")
	command.Flags().BoolVar(&all, "all-groups", false, "snapshot all groups on the member, largest first (the default in a sharded cluster)")
	command.MarkFlagsMutuallyExclusive("group", "all-groups")
	return newAsk(command, changeLimit, func(ctx context.Context, c *cluster, args []string) error {
		list, err := parseIDs(args)
		if err != nil {
			return err
		}
		answers := c.Survey(ctx, group)
		if err := checkKnown(answers, list); err != nil {
			return err
		}
		if !command.Flags().Changed("group") && overview.PlacementOf(answers) != nil {
			all = true // group 1 holds no service data
		}
		if all {
			return c.cutSnapshots(ctx, answers, list, 0)
		}
		return c.cutSnapshots(ctx, answers, list, cmp.Or(group, remote.FirstGroup))
	})
}

// cutSnapshots has members write a snapshot of a group; 0 = of all their groups. It continues after a refusal, because on a full
// disk the next snapshot may be the one that makes room. It returns the last failure, and prints the earlier ones.
func (c *cluster) cutSnapshots(ctx context.Context, answers []overview.Answer, members []uint64, group uint64) (failed error) {
	note := func(err error) {
		if failed != nil {
			c.Say("%v", failed)
		}
		failed = err
	}
	for _, id := range members {
		m := answerOf(answers, id)
		groups, err := []uint64{group}, m.Err
		if err == nil && group == 0 {
			groups, err = c.groupsBySize(ctx, m.Member)
		}
		if err != nil {
			note(cli.Failf("member %d at %s: %w", id, m.Member.Admin, err))
			continue
		}
		for _, g := range groups {
			switch err := c.cutSnapshot(ctx, m.Member, g, group == 0); {
			case remote.UnknownOutcome(err):
				note(&cli.ExitError{Code: cli.ExitUnknown, Err: err})
				return failed
			case err != nil:
				note(cli.Failf("member %d, group %d: %w", id, g, err))
			}
			if ctx.Err() != nil && failed != nil {
				return failed
			}
		}
	}
	return failed
}

// groupsBySize returns the groups that a member runs. The one that takes most of its disk comes first: it can free most.
func (c *cluster) groupsBySize(ctx context.Context, m admin.Member) (groups []uint64, err error) {
	s, err := c.Ask(ctx, m, 0)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(s.Groups, func(a, b admin.Group) int {
		return cmp.Or(cmp.Compare(b.SnapshotBytes+b.LogBytes, a.SnapshotBytes+a.LogBytes), cmp.Compare(a.Group, b.Group))
	})
	for i := range s.Groups {
		if _, votes := s.Groups[i].Membership.Find(m.ID); s.Sharding != nil && s.Groups[i].Group != remote.FirstGroup && !votes {
			continue // the replica is moving
		}
		groups = append(groups, s.Groups[i].Group)
	}
	if len(groups) == 0 {
		return nil, errors.New("no groups are running on this member")
	}
	return groups, nil
}

// answerOf returns what the survey has of a member, nil if there is none with the id.
func answerOf(answers []overview.Answer, id uint64) *overview.Answer {
	for i := range answers {
		if answers[i].Member.ID == id {
			return &answers[i]
		}
	}
	return nil
}

// checkKnown returns an error for an id that no member has. If no member answers, the ids are not known, and the error says so.
func checkKnown(answers []overview.Answer, list []uint64) error {
	for _, id := range list {
		switch {
		case answerOf(answers, id) != nil:
		case !slices.ContainsFunc(answers, func(a overview.Answer) bool { return a.Err == nil }):
			return remote.NoAnswer(answers)
		default:
			return cli.Failf("there is no member %d; see connect member list", id)
		}
	}
	return nil
}

// cutSnapshot has a member write one snapshot. namesGroup adds the group to the output in JSON.
func (c *cluster) cutSnapshot(ctx context.Context, m admin.Member, group uint64, namesGroup bool) error {
	var cut admin.SnapshotCut
	if err := c.Call(ctx, http.MethodPost, m.Admin, "/v1/snapshots", &admin.CutSnapshot{Group: group}, &cut); err != nil {
		return err
	}
	if cut.Member = m.ID; namesGroup {
		cut.Group = group
	}
	if c.JSON {
		return c.PrintJSON(cut)
	}
	result := "a snapshot"
	if cut.OnDisk {
		result = "committed its on-disk state"
	}
	c.Printf("member %d: group %d has %s up to index %d\n", m.ID, group, result, cut.Index)
	return nil
}
