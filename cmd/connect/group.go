package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func newGroup() *cobra.Command {
	c := cli.Family("group", "List, create and remove Raft groups")
	c.AddCommand(newGroupList(), newGroupCreate(), newGroupRemove())
	return c
}

// groupRow is one group as its leader sees it, or without a leader as the best informed member does.
type groupRow struct {
	Group    uint64   `json:"group"`
	Leader   uint64   `json:"leader"` // 0 = no member says that it leads
	Term     uint64   `json:"term"`
	Commit   uint64   `json:"commit"`
	Voters   []uint64 `json:"voters"`
	Learners []uint64 `json:"learners"`
	Error    string   `json:"error,omitempty"` // of any node

	followed *admin.Member // the leader according to a responding member, or nil
}

func newGroupList() *cobra.Command {
	command := &cobra.Command{Use: "list", Short: "List all groups and their health", Args: cobra.NoArgs,
		Long: `List each group with its leader, term, commit index and members, and any problem that a node reports for it.

Exit codes: 0 all groups have a leader and are healthy; 1 a group is unhealthy; 2 usage error.`}
	return newAsk(command, remote.QuickLimit, func(ctx context.Context, c *cluster, _ []string) error {
		rows, err := c.groupRows(ctx)
		if err != nil {
			return err
		}
		if err := c.printGroups(rows); err != nil {
			return err
		}
		sick := 0
		for _, r := range rows {
			if r.Error != "" || r.Leader == 0 {
				sick++
			}
		}
		if sick > 0 {
			return cli.Failf("%d of %d groups are not healthy", sick, len(rows))
		}
		return nil
	})
}

// groupRows asks every member for its groups, and the leader of the first group which groups exist.
func (c *cluster) groupRows(ctx context.Context) ([]*groupRow, error) {
	byID := make(map[uint64]*groupRow)
	err := c.EveryGroup(ctx, func(on *admin.Status, g *admin.Group) { addGroup(byID, g, on) })
	if err != nil {
		return nil, err
	}
	c.compareCatalog(ctx, byID)
	return slices.SortedFunc(maps.Values(byID), func(a, b *groupRow) int { return cmp.Compare(a.Group, b.Group) }), nil
}

// compareCatalog drops removed groups that a lagging member still runs, and adds groups that no member runs. A program
// may run a group that is in no catalog, so a group stays if it has a leader or runs on the leader of the first group.
// If the first group has no leader, the rows stay as the members have reported them.
func (c *cluster) compareCatalog(ctx context.Context, byID map[uint64]*groupRow) {
	if c.CatalogAt == "" {
		return
	}
	list, err := c.GroupsAt(ctx, c.CatalogAt)
	if err != nil {
		return
	}
	maps.DeleteFunc(byID, func(id uint64, r *groupRow) bool {
		runs := slices.ContainsFunc(list.Groups, func(g admin.Group) bool { return g.Group == id })
		return r.Leader == 0 && !runs && !slices.Contains(list.Catalog, id)
	})
	for _, id := range list.Catalog {
		if byID[id] == nil {
			byID[id] = &groupRow{Group: id, Voters: []uint64{}, Learners: []uint64{}, Error: "not running on any reachable member"}
		}
	}
}

func addGroup(byID map[uint64]*groupRow, g *admin.Group, on *admin.Status) {
	r := byID[g.Group]
	if r == nil {
		r = &groupRow{Group: g.Group, Voters: []uint64{}, Learners: []uint64{}}
		byID[g.Group] = r
	}
	if len(g.Membership.Voters) == 0 && len(r.Voters) > 0 {
		return // it waits there
	}
	leads := g.Role == "leader"
	if leads && g.Term >= r.Term || r.Leader == 0 && g.Term >= r.Term {
		r.Term, r.Commit = g.Term, max(r.Commit, g.Commit)
		r.Voters, r.Learners = admin.IDsOf(g.Membership.Voters), admin.IDsOf(g.Membership.Learners)
		r.followed, _ = g.Membership.Find(g.Leader)
		if leads {
			r.Leader = on.Self.ID
		}
	}
	problem := cmp.Or(g.Failed, g.Differs)
	if leads && problem == "" { // a follower that is not ready does not keep the group from serving
		problem = g.NotReady
	}
	if leads && problem == "" { // no other member has room, or it would lead
		problem = overview.DiskProblem(on)
	}
	if problem != "" && r.Error == "" {
		r.Error = fmt.Sprintf("member %d: %s", on.Self.ID, problem)
	}
}

func (c *cluster) printGroups(rows []*groupRow) error {
	if c.JSON {
		return remote.PrintLines(c.Cluster, rows)
	}
	t := cli.NewTable(c.OutOrStdout())
	t.Line("GROUP", "LEADER", "TERM", "COMMIT", "VOTERS", "LEARNERS", "HEALTH")
	for _, r := range rows {
		health := "ok"
		switch {
		case r.Error != "":
			health = r.Error
		case r.Leader == 0 && r.followed != nil:
			health = fmt.Sprintf("cannot reach the leader, member %d at %s", r.followed.ID, r.followed.Admin)
		case r.Leader == 0:
			health = "no leader"
		}
		learners := cmp.Or(overview.IDs(r.Learners), "-")
		t.Line(r.Group, number(r.Leader), r.Term, r.Commit, overview.IDs(r.Voters), learners, health)
	}
	return t.Flush()
}

func newGroupCreate() *cobra.Command {
	command := &cobra.Command{Use: "create ID...", Args: cobra.MinimumNArgs(1),
		Short: "Create groups on all members of group 1",
		Long: `Create groups with the given IDs. Each new group has the same voters and learners as group 1.
The ID of a removed group cannot be reused.`}
	return newAsk(command, remote.QuickLimit, func(ctx context.Context, c *cluster, args []string) error {
		return c.eachGroup(args, "created", func(id uint64) error {
			return c.oneGroup(ctx, id, http.MethodPost, "/v1/groups", &admin.NewGroup{Group: id})
		})
	})
}

func newGroupRemove() *cobra.Command {
	command := &cobra.Command{Use: "remove ID...", Args: cobra.MinimumNArgs(1),
		Short: "Remove groups and all their data",
		Long: `Remove groups and all their data from all nodes. This cannot be undone, and the group IDs
cannot be reused.`}
	return newAsk(command, remote.QuickLimit, func(ctx context.Context, c *cluster, args []string) error {
		return c.eachGroup(args, "removed", func(id uint64) error {
			return c.oneGroup(ctx, id, http.MethodDelete, fmt.Sprintf("/v1/groups/%d", id), nil)
		})
	})
}

// eachGroup does something to each group that is named.
func (c *cluster) eachGroup(args []string, done string, do func(id uint64) error) error {
	list, err := parseIDsOf("group", args)
	if err != nil {
		return err
	}
	for _, id := range list {
		if err := do(id); err != nil {
			return err
		}
		if err := c.done("group %d %s", id, done); err != nil {
			return err
		}
	}
	return nil
}

// oneGroup sends a request about a group to whatever node answers, until it is done.
func (c *cluster) oneGroup(ctx context.Context, id uint64, method, path string, in any) error {
	r := &remote.Retrier{Group: id}
	for {
		answers := c.Survey(ctx, remote.FirstGroup)
		address, led := remote.LeaderOf(answers, remote.FirstGroup)
		if address == "" {
			return noMembership(answers, remote.FirstGroup)
		}
		var err error
		if !led {
			err = c.AskVoters(ctx, overview.Newest(answers, remote.FirstGroup))
		}
		if err == nil {
			err = c.Call(ctx, method, address, path, in, new(admin.Done))
		}
		switch {
		case err == nil:
			return nil
		case admin.KindOf(err) == admin.KindExists:
			c.Logf("group %d: nothing to do: already in the requested state", id)
			return nil
		case admin.KindOf(err) == admin.KindNotFound:
			return cli.Failf("group %d: %w; see connect group list", id, err)
		case !r.ShouldRetry(err):
			return r.Rejected(err)
		}
		r.Unknown = r.Unknown || remote.UnknownOutcome(err)
		c.LogRetry(id, err)
		if !remote.Pause(ctx) {
			return r.End(ctx, err)
		}
	}
}
