package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// printPlacement summarizes the shards. With details, it also prints a row for each shard.
func (c *cluster) printPlacement(p *overview.Placement, details bool) error {
	c.Printf("shards: %s\n%s\n", p.Summary, sharesText(p))
	for _, s := range p.Shards {
		if s.Move != "" {
			c.Printf("shard %d: %s\n", s.Group, s.Move)
		}
	}
	c.printOutboxes(sumEffects(p.Shards))
	for _, warning := range p.Warnings {
		c.Printf("warning: %s\n", warning)
	}
	if !details {
		return nil
	}
	t := cli.NewTable(c.OutOrStdout())
	t.Line("SHARD", "LEADER", "VOTERS", "LEARNERS", "MISSING", "WRITES/S", "SIZE", "STATE")
	ids := func(list []uint64) string { return cmp.Or(overview.IDs(list), "-") }
	for _, s := range p.Shards {
		t.Line(s.Group, number(s.Leader), ids(s.Voters), ids(s.Learners), ids(s.Missing), fmt.Sprintf("%.0f", s.WriteRate),
			overview.Bytes(s.Bytes), s.State)
	}
	return t.Flush()
}

func sharesText(p *overview.Placement) string {
	var shares []string
	for _, n := range p.Nodes {
		name := fmt.Sprint(n.ID)
		if n.Zone != "" {
			name += " (" + overview.Line(n.Zone) + ")"
		}
		shares = append(shares, fmt.Sprintf("%s: %d/%d", name, n.Replicas, n.Leaders))
	}
	return "replicas/leaders by member: " + strings.Join(shares, ", ")
}

// sumEffects combines each effect's outboxes across the shards.
func sumEffects(shards []overview.PlacedShard) (sums []admin.Effect) {
	for _, s := range shards {
		for _, e := range s.Effects {
			i := slices.IndexFunc(sums, func(sum admin.Effect) bool { return sum.Name == e.Name })
			if i < 0 {
				sums = append(sums, e)
				continue
			}
			sum := &sums[i]
			sum.Pending += e.Pending
			sum.Paused = sum.Paused || e.Paused
			sum.OldestAge = max(sum.OldestAge, e.OldestAge)
			if e.LastError != "" && (sum.LastError == "" || e.LastErrorAt.After(sum.LastErrorAt)) {
				sum.LastError, sum.LastErrorAt = e.LastError, e.LastErrorAt
			}
		}
	}
	return sums
}

func checkSettled(responses []overview.Response) error {
	if p := overview.PlacementOf(responses); p != nil && !p.Settled {
		return fmt.Errorf("placement is not settled; %s", sharesText(p))
	}
	return nil
}

// cancelRemoval cancels the decommissioning of members.
func (c *cluster) cancelRemoval(ctx context.Context, members []uint64) error {
	if !c.isSharded {
		return cli.Failf("--cancel applies only to a sharded cluster")
	}
	for _, id := range members {
		err := c.oneGroup(ctx, remote.FirstGroup, http.MethodDelete, fmt.Sprintf("/v1/decommissions/%d", id), nil)
		if err == nil {
			err = c.done("member %d stays in the cluster", id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func isDecommissioning(view *admin.Sharding, member uint64) bool {
	return view != nil && slices.ContainsFunc(view.Nodes, func(n admin.ShardNode) bool { return n.ID == member && n.Decommissioning })
}
