package main

import (
	"context"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func newEffects() *cobra.Command {
	c := cli.Family("effects", "Control the service's calls to other systems")
	c.AddCommand(newEffectsList(), newEffectsRetry(), newEffectsCancel(), newEffectsResume())
	return c
}

func newEffectsResume() *cobra.Command {
	command := &cobra.Command{Use: "resume", Short: "Resume effects after a restore or recovery", Args: cobra.NoArgs,
		Long: `Resume the effects of all groups, and the WhileLeader function. A restored or recovered cluster starts neither
until this command is run, because the original cluster may have done their work already. Do not run it on a
test copy that can reach production systems. The command does nothing if they are not paused.

Exit codes: 0 effects are not paused anymore; 1 failure; 2 usage error; 3 outcome unknown.`}
	return newAsk(command, remote.QuickLimit, func(ctx context.Context, c *cluster, _ []string) error {
		responses := c.Survey(ctx, remote.FirstGroup)
		address, _ := remote.LeaderOf(responses, remote.FirstGroup)
		if address == "" {
			return noMembership(responses, remote.FirstGroup)
		}
		err := c.Call(ctx, http.MethodPost, address, "/v1/effects/resume", struct{}{}, new(admin.Done))
		switch {
		case err == nil:
			return c.done("effects are resumed")
		case remote.UnknownOutcome(err):
			return &cli.ExitError{Code: cli.ExitUnknown, Err: err}
		}
		return cli.Failf("%w", err)
	})
}

// printEffects prints the outboxes of the group as its leader reports them.
func (c *cluster) printEffects(rows []overview.Row) {
	for _, r := range rows {
		if r.Role == "leader" {
			c.printOutboxes(r.Effects)
		}
	}
}

func (c *cluster) printOutboxes(effects []admin.Effect) {
	for _, e := range effects {
		c.Printf("effect %s: %d pending", overview.Line(e.Name), e.Pending)
		if e.Pending > 0 {
			c.Printf(", oldest %v", time.Duration(e.OldestAge)*time.Second)
		}
		if e.AbandonedItems > 0 {
			c.Printf(", %d abandoned", e.AbandonedItems)
		}
		if e.Paused {
			c.Printf("; paused after a restore or recovery until you run connect effects resume")
		}
		if e.LastError != "" {
			c.Printf("; last error at %s: %s", e.LastErrorAt.Format(time.RFC3339), overview.Line(e.LastError))
		}
		c.Printf("\n")
	}
}
