package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/typed"
)

func newUpgradeFinalize() *cobra.Command {
	command := &cobra.Command{Use: "finalize", Short: "Activate the service version that upgrade.hold has deferred", Args: cobra.NoArgs,
		Long: `Activate the newest service version, although members have upgrade.hold set. Every member must be connected
and support that version. Afterwards, the service cannot be rolled back. The command returns when group 1 and
all shards have activated the version. Any other groups follow. It is safe to repeat.`}
	return newAsk(command, changeLimit, func(ctx context.Context, c *cluster, _ []string) error {
		responses := c.Survey(ctx, remote.FirstGroup)
		i := slices.IndexFunc(responses, func(a overview.Response) bool {
			return a.Status != nil && a.Status.State == admin.StateServing && a.Status.Service != nil
		})
		if i < 0 {
			return cli.Failf("no serving member declares a service version; see connect status")
		}
		var done admin.Finalized
		if err := c.Call(ctx, http.MethodPost, responses[i].Member.Admin, "/v1/upgrade/finalize", struct{}{}, &done); err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(done)
		}
		c.Printf("service version %d is active\n", done.ServiceVersion)
		return nil
	})
}

// printServiceVersions prints each member's active and supported versions, if any member declares a version.
func (c *cluster) printServiceVersions(rows []overview.Row) {
	if !slices.ContainsFunc(rows, func(r overview.Row) bool { return r.Service != nil }) {
		return
	}
	for _, r := range rows {
		if r.Term == 0 {
			continue
		}
		active, service := max(1, r.ServiceVersion), admin.Service{Oldest: 1, Newest: 1}
		if r.Service != nil {
			service = *r.Service
		}
		line := fmt.Sprintf("member %d: service version %d is active; the binary supports %v", r.ID, active,
			typed.Versions{Oldest: service.Oldest, Newest: service.Newest})
		if service.Hold && active < service.Newest {
			line += "; on hold until connect upgrade finalize"
		}
		c.Printf("%s\n", line)
	}
}
