package main

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func newTransfer() *cobra.Command {
	var list []uint64
	var group uint64
	command := &cobra.Command{Use: "transfer ID", Short: "Transfer leadership of a group to a member",
		Args: wantIDs(cobra.ExactArgs(1), &list),
		Long: `Transfer leadership of a group to a member, and wait until that member is the leader. The member must be
a reachable voter. In-flight commands are not lost.

Exit codes: 0 success; 1 the transfer failed; 2 usage error; 3 outcome unknown.`}
	command.Flags().Uint64Var(&group, "group", remote.FirstGroup, "the `id` of the group")
	return newAsk(command, remote.QuickLimit, func(ctx context.Context, c *cluster, _ []string) error {
		return c.transfer(ctx, group, list[0])
	})
}

// transfer repeats the request until the member leads, or until a node refuses it for good.
func (c *cluster) transfer(ctx context.Context, group, to uint64) error {
	r := &remote.Retrier{Group: group}
	for {
		answers := c.Survey(ctx, group)
		if leads(answers, group, to) {
			return c.done("group %d: member %d is the leader", group, to)
		}
		m := overview.Newest(answers, group)
		if m == nil && !r.Unknown {
			return noMembership(answers, group)
		}
		if m == nil { // the transfer may have succeeded: the next member that answers will tell
			if !remote.Pause(ctx) {
				return r.End(ctx, noMembership(answers, group))
			}
			continue
		}
		address, led := remote.LeaderOf(answers, group)
		var err error
		if !led {
			err = c.AskVoters(ctx, m)
		}
		if err == nil {
			if _, votes := m.Find(to); !votes {
				return cli.Failf("group %d: member %d is not a voter; the voters are %s", group, to, overview.IDs(voterIDs(m)))
			}
			err = c.Call(ctx, http.MethodPost, address, "/v1/transfer", &admin.Transfer{Group: group, To: to},
				new(admin.Done))
		}
		switch {
		case err == nil:
			return c.done("group %d: member %d is the leader", group, to)
		case !r.ShouldRetry(err):
			return r.Rejected(err)
		}
		r.Unknown = r.Unknown || remote.UnknownOutcome(err)
		c.LogRetry(group, err)
		if !remote.Pause(ctx) {
			return r.End(ctx, err)
		}
	}
}

// leads reports whether a member says that it leads the group, and serves.
func leads(answers []overview.Response, group, id uint64) bool {
	for i := range answers {
		if g := answers[i].Group(group); g != nil && answers[i].Member.ID == id {
			return g.Role == "leader" && g.NotReady == ""
		}
	}
	return false
}

// done prints that something has been done.
func (c *cluster) done(format string, args ...any) error {
	if c.JSON {
		return c.PrintJSON(admin.Done{Done: true})
	}
	c.Printf(format+"\n", args...)
	return nil
}
