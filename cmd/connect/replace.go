package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
)

func newMemberReplace() *cobra.Command {
	var old []uint64
	var addresses []string
	wantPairs := func(_ *cobra.Command, args []string) (err error) {
		old, addresses, err = parsePairs(distinct(args))
		return err
	}
	command := &cobra.Command{Use: "replace OLD=HOST:PORT...", Args: cobra.MatchAll(cobra.MinimumNArgs(1), wantPairs),
		Short: "Replace members with new nodes",
		Long: `Replace member OLD, which may be down, with the node at the given admin address. The new node
catches up; then a single membership change promotes it to voter and removes OLD. The new node must either
have a previously unused ID, or be member OLD after the loss of its log. In the second case, this command is
needed only if replace_after = "never", or to rejoin before replace_after has elapsed.

With multiple groups, group 1 keeps both the old and the new voter until all other groups have been changed.
Only groups that OLD has are changed. If one of them lacks a quorum, the command fails without changing any.
After any other failure, keep the new nodes running, because they may already vote, and repeat the command.`}
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, _ []string) error {
		if err := c.checkMembers(ctx, group, old, wasMember); err != nil {
			return err
		}
		nodes, err := c.arrivals(ctx, addresses, startJoining, func(s *admin.Status) error {
			if slices.Contains(old, s.Self.ID) {
				return checkSelfReplacement(s)
			}
			return c.fitToJoin(s)
		})
		if err == nil {
			err = c.checkFirst(group, nodes)
		}
		if err == nil {
			err = c.checkReplace(ctx, old, nodes)
		}
		if err != nil {
			return err
		}
		replace := c.replaceRequest(old, nodes)
		return c.changeGroups(ctx, group, groupOrder{first: keepingOld(replace, nodes), rest: replace, last: replace,
			named: admin.IDsOf(nodes), grows: !slices.Equal(old, admin.IDsOf(nodes))})
	})
}

// replaceRequest builds a change that removes old[i] and gives its role to nodes[i]. It skips pairs whose old member is not in
// the group.
func (c *cluster) replaceRequest(old []uint64, nodes []admin.Member) remote.GroupRequest {
	return func(m *admin.Membership) (r admin.ChangeRequest, err error) {
		for i, id := range old {
			found, votes := m.Find(id)
			switch n := nodes[i]; {
			case found == nil:
			case n.ID != id:
				if err := c.requestMember(&r, m, n, !votes); err != nil {
					return r, err
				}
				r.Remove = append(r.Remove, id)
			case found.Incarnation == n.Incarnation && !slices.Contains(m.NewDisks, id):
				// The member is replacing itself, and the group has already admitted its new incarnation.
			case votes:
				r.Add, r.Remove = append(r.Add, n), append(r.Remove, id)
			default:
				r.Learn = append(r.Learn, n) // the server removes the learner's old replica automatically
			}
		}
		return r, nil
	}
}

// keepingOld builds the first phase of a replacement in group 1: the new nodes join, and the old members stay until the other
// groups no longer need them. An old member whose ID or peer address is reused by a new node is removed immediately, because both
// must be unique.
func keepingOld(replace remote.GroupRequest, nodes []admin.Member) remote.GroupRequest {
	return func(m *admin.Membership) (admin.ChangeRequest, error) {
		r, err := replace(m)
		r.Remove = slices.DeleteFunc(r.Remove, func(id uint64) bool {
			found, _ := m.Find(id)
			return !slices.ContainsFunc(nodes, func(n admin.Member) bool { return n.ID == id || n.Peer == found.Peer })
		})
		return r, err
	}
}

// checkReplace rejects a node that is already a voter in every group of the old member, since the command would then only remove
// a voter. It accepts the states that an interrupted replacement can leave: the node votes in only some of these groups, it votes
// in a group that the old member has left, no other voter remains, or the old member is being decommissioned.
func (c *cluster) checkReplace(ctx context.Context, old []uint64, nodes []admin.Member) error {
	stays := func(v admin.Member) bool {
		return !slices.Contains(old, v.ID) && !slices.Contains(admin.IDsOf(nodes), v.ID)
	}
	votes, lacks, started := make([]bool, len(old)), make([]bool, len(old)), make([]bool, len(old))
	err := c.EveryGroup(ctx, func(on *admin.Status, g *admin.Group) {
		if c.isSharded && g.Group != remote.FirstGroup {
			return
		}
		m := &g.Membership
		for i, id := range old {
			if nodes[i].ID == id {
				continue
			}
			started[i] = started[i] || isDecommissioning(on.Sharding, id)
			_, both := m.Find(nodes[i].ID)
			if found, _ := m.Find(id); found == nil {
				started[i] = started[i] || both
				continue
			}
			both = both && !m.Joint && slices.ContainsFunc(m.Voters, stays)
			votes[i], lacks[i] = votes[i] || both, lacks[i] || !both
		}
	})
	for i, id := range old {
		if err == nil && votes[i] && !lacks[i] && !started[i] {
			return cli.Failf("cannot replace member %d: the given node is already member %d; "+
				"to just remove member %d, run: %s", id, nodes[i].ID, id, c.ConnectionFlags().Complete(fmt.Sprint("connect member remove ", id)))
		}
	}
	return err
}

// checkSelfReplacement returns nil if the member has reset its WAL. A node that has just started may be about to do so, and gets
// a retryable error.
func checkSelfReplacement(s *admin.Status) error {
	switch {
	case hasNewLog(s):
		return nil
	case s.State == admin.StateServing || len(s.Groups) > 0 && s.Groups[0].Term != 0:
		return &remote.FinalError{Err: fmt.Errorf("this node is member %d and still has its log: there is nothing to replace. "+
			"To move the member, start a new node with an empty directory, join = true and a previously unused ID", s.Self.ID)}
	}
	return fmt.Errorf("not waiting to replace member %d: %s", s.Self.ID, s.NotReady)
}

func parsePairs(args []string) (old []uint64, addresses []string, err error) {
	for _, arg := range args {
		id, address, ok := strings.Cut(arg, "=")
		list, err := parseIDs([]string{id})
		if err != nil || !ok || remote.CheckAddress(address) != nil {
			return nil, nil, fmt.Errorf("%q: want a member ID and the admin address of its replacement, such as 3=127.0.0.1:7204", arg)
		}
		if slices.Contains(old, list[0]) || slices.Contains(addresses, address) {
			return nil, nil, fmt.Errorf("%q: each member and each replacement may appear only once",
				arg)
		}
		old, addresses = append(old, list...), append(addresses, address)
	}
	return old, addresses, nil
}
