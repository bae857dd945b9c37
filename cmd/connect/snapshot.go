package main

import (
	"context"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/operate/admin"
)

func newSnapshot() *cobra.Command {
	var group uint64
	command := &cobra.Command{Use: "snapshot ID...", Short: "Have members write a snapshot now",
		Args: cobra.MinimumNArgs(1),
		Long: `Have members write a snapshot of a group now, one after the other, and wait until it is on their disks.
A member whose newest snapshot has everything writes none. A member that refuses commands for lack of disk space
also lets them use half of the space that is left, so that you can delete data.

Exit codes: 0 all have one, 1 one of them has not, 2 wrong command line, 3 it is not known.`}
	command.Flags().Uint64Var(&group, "group", firstGroup, "the `id` of the group")
	return newAsk(command, changeLimit, func(ctx context.Context, c *cluster, args []string) error {
		list, err := parseIDs(args)
		if err != nil {
			return err
		}
		answers := c.survey(ctx, group)
		if err := checkKnown(answers, list); err != nil {
			return err
		}
		for _, id := range list {
			if err := c.cutSnapshot(ctx, answerOf(answers, id), group); err != nil {
				return err
			}
		}
		return nil
	})
}

// answerOf returns what the survey has of a member, nil if there is none with the id.
func answerOf(answers []answer, id uint64) *answer {
	for i := range answers {
		if answers[i].Member.ID == id {
			return &answers[i]
		}
	}
	return nil
}

// checkKnown returns an error for an id that no member has. If no member answers, the ids are not known, and the error says so.
func checkKnown(answers []answer, list []uint64) error {
	for _, id := range list {
		switch {
		case answerOf(answers, id) != nil:
		case !slices.ContainsFunc(answers, func(a answer) bool { return a.Err == nil }):
			return noAnswer(answers)
		default:
			return bad("there is no member %d; see connect member list", id)
		}
	}
	return nil
}

func (c *cluster) cutSnapshot(ctx context.Context, a *answer, group uint64) error {
	if a.Err != nil {
		return bad("member %d at %s: %w", a.Member.ID, a.Member.Admin, a.Err)
	}
	var cut admin.SnapshotCut
	err := c.call(ctx, http.MethodPost, a.Member.Admin, "/v1/snapshots", &admin.CutSnapshot{Group: group}, &cut)
	switch {
	case unknownOutcome(err):
		return &exitError{exitUnknown, err}
	case err != nil:
		return bad("member %d: %w", a.Member.ID, err)
	case c.json:
		return c.printJSON(admin.SnapshotCut{Member: a.Member.ID, Index: cut.Index})
	}
	c.printf("member %d: group %d has a snapshot up to index %d\n", a.Member.ID, group, cut.Index)
	return nil
}
