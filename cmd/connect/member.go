package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

func newMember() *cobra.Command {
	c := family("member", "Show and change who the members are")
	c.Long = c.Short + `.

A member is named by its id. A node that is to become a member is named by its admin address: it
runs already, with join = true in its [[member]], and tells its id and its addresses itself.

Each command returns when everything is done: a new member first fetches what it lacks, then votes.
Given again, a command that was cut off goes on where it was. Without --group a command is for all
groups.`
	c.AddCommand(newMemberList(), newMemberAdd(), newMemberPromote(), newMemberRemove(),
		newMemberReplace(), newMemberReaddress())
	return c
}

func newMemberList() *cobra.Command {
	var group uint64
	command := &cobra.Command{Use: "list", Short: "Print the members of a group", Args: cobra.NoArgs}
	command.Flags().Uint64Var(&group, "group", firstGroup, "the `id` of the group")
	return newAsk(command, quickLimit, func(ctx context.Context, c *cluster, _ []string) error {
		answers := c.survey(ctx, group)
		m := overview.Newest(answers, group)
		if m == nil {
			return noMembership(answers, group)
		}
		if c.json {
			return c.printJSON(m)
		}
		t := newTable(c.OutOrStdout())
		t.line("ID", "ROLE", "PEER", "CLIENT", "ADMIN")
		for _, v := range m.Voters {
			t.line(v.ID, "voter", v.Peer, v.Client, v.Admin)
		}
		for _, l := range m.Learners {
			t.line(l.ID, "learner", l.Peer, l.Client, l.Admin)
		}
		return t.flush()
	})
}

// noMembership says why no node tells the members.
func noMembership(answers []answer, group uint64) error {
	for _, a := range answers {
		if a.Err == nil {
			return bad("group %d runs on no member that answers; see connect group list", group)
		}
	}
	return noAnswer(answers)
}

func newMemberAdd() *cobra.Command {
	var learner bool
	command := &cobra.Command{Use: "add HOST:PORT...", Args: wantSome(checkAddresses),
		Short: "Make nodes members, all at once",
		Long: `Make the nodes at these admin addresses members. They get what they lack, and become voters
together, in one step. A node that does not answer yet is waited for, and keeps the others waiting
for a few seconds only.`}
	command.Flags().BoolVar(&learner, "learner", false,
		"they follow and answer reads, but have no vote; see promote")
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, args []string) error {
		return c.newcomers(ctx, distinct(args), func(nodes []admin.Member) error {
			if err := c.checkFirst(group, nodes); err != nil {
				return err
			}
			add := addPlan(nodes, learner)
			return c.follow(ctx, group, groupOrder{first: add, rest: add})
		})
	})
}

func newMemberPromote() *cobra.Command {
	command := &cobra.Command{Use: "promote ID...", Args: wantSome(checkIDs),
		Short: "Give learners a vote, when they have caught up"}
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, args []string) error {
		list, err := parseIDs(args)
		if err == nil {
			err = c.checkMembers(ctx, group, list, isMember)
		}
		if err != nil {
			return err
		}
		promote := promotePlan(list)
		return c.follow(ctx, group, groupOrder{first: promote, rest: promote, named: list})
	})
}

func newMemberReplace() *cobra.Command {
	command := &cobra.Command{Use: "replace OLD=HOST:PORT...", Args: wantSome(checkPairs),
		Short: "Put new nodes in the place of members, all at once",
		Long: `Put the node at an admin address in the place of member OLD, which may be dead. The new
node gets what it lacks; then, in one step, it becomes a voter and OLD is removed. The new node
has an id of its own, which no member had before, or it is member OLD itself and has lost its log. Such
a node needs this command only with replace_after = "never", or to rejoin before that time is over.`}
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, args []string) error {
		old, addresses, err := parsePairs(distinct(args))
		if err == nil {
			err = c.checkMembers(ctx, group, old, wasMember)
		}
		if err != nil {
			return err
		}
		nodes, err := c.arrivals(ctx, addresses, startJoining, func(s *admin.Status) error {
			if slices.Contains(old, s.Self.ID) {
				return fitToReplaceItself(s)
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
		replace := replacePlan(old, nodes)
		return c.follow(ctx, group, groupOrder{first: substitutePlan(old, nodes), rest: replace, last: replace,
			named: idsOf(nodes)})
	})
}

// checkReplace refuses a node that votes already wherever the old member is: the groups would only lose that.
// Where it votes in some of them, or in the place of the old member in another one, and where no voter stays, a
// replacement that was cut off goes on.
func (c *cluster) checkReplace(ctx context.Context, old []uint64, nodes []admin.Member) error {
	stays := func(v admin.Member) bool {
		return !slices.Contains(old, v.ID) && !slices.Contains(idsOf(nodes), v.ID)
	}
	votes, lacks, begun := make([]bool, len(old)), make([]bool, len(old)), make([]bool, len(old))
	err := c.everyGroup(ctx, func(_ *admin.Status, g *admin.Group) {
		m := &g.Membership
		for i, id := range old {
			if nodes[i].ID == id {
				continue
			}
			_, both := m.Find(nodes[i].ID)
			if found, _ := m.Find(id); found == nil {
				begun[i] = begun[i] || both
				continue
			}
			both = both && !m.Joint && slices.ContainsFunc(m.Voters, stays)
			votes[i], lacks[i] = votes[i] || both, lacks[i] || !both
		}
	})
	for i, id := range old {
		if err == nil && votes[i] && !lacks[i] && !begun[i] {
			return bad("the node in the place of member %d is member %d already, and would replace nobody; "+
				"to take member %d out: connect member remove %d", id, nodes[i].ID, id, id)
		}
	}
	return err
}

func newMemberReaddress() *cobra.Command {
	command := &cobra.Command{Use: "readdress HOST:PORT...", Args: wantSome(checkAddresses),
		Short: "Tell the others the new addresses of members",
		Long: `Tell the others the addresses of the members at these admin addresses. Each runs already,
on its old data directory and with its new addresses, and tells its id and addresses itself.`}
	return newChange(command, func(ctx context.Context, c *cluster, group uint64, args []string) error {
		const start = "on its old directory, with its new addresses in the cluster file"
		nodes, err := c.arrivals(ctx, distinct(args), start, func(*admin.Status) error { return nil })
		if err != nil {
			return err
		}
		move := readdressPlan(nodes)
		return c.follow(ctx, group, groupOrder{first: move, rest: move, named: idsOf(nodes)})
	})
}

// wantSome requires arguments, and looks at them before anybody is asked.
func wantSome(check func(args []string) error) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.MinimumNArgs(1), func(_ *cobra.Command, args []string) error {
		return check(args)
	})
}

func checkIDs(args []string) error {
	_, err := parseIDs(args)
	return err
}

func checkPairs(args []string) error {
	_, _, err := parsePairs(distinct(args))
	return err
}

func checkAddresses(args []string) error {
	for _, address := range args {
		if err := checkAddress(address); err != nil {
			return err
		}
	}
	return nil
}

// parseIDs reads the ids of members, each once.
func parseIDs(args []string) ([]uint64, error) {
	for _, arg := range args {
		if id, _ := strconv.ParseUint(arg, 10, 64); id > lifeid.MemberMax { // also what is out of range
			return nil, fmt.Errorf("%q: want the id of a member, a number of 1 or more, below 2^62", arg)
		}
	}
	return parseIDsOf("member", args)
}

// parseIDsOf reads the ids of members or groups, each once.
func parseIDsOf(what string, args []string) ([]uint64, error) {
	var list []uint64
	for _, arg := range args {
		id, err := strconv.ParseUint(arg, 10, 63)
		if err != nil || id == 0 {
			return nil, fmt.Errorf("%q: want the id of a %s, a number of 1 or more", arg, what)
		}
		list = append(list, id)
	}
	return distinct(list), nil
}

// distinct leaves out what came before in a list. To want something twice is to want it.
func distinct[T comparable](list []T) (once []T) {
	for _, v := range list {
		if !slices.Contains(once, v) {
			once = append(once, v)
		}
	}
	return once
}

func parsePairs(args []string) (old []uint64, addresses []string, err error) {
	for _, arg := range args {
		id, address, ok := strings.Cut(arg, "=")
		list, err := parseIDs([]string{id})
		if err != nil || !ok || checkAddress(address) != nil {
			return nil, nil, fmt.Errorf("%q: want the id of a member and the admin address of the node "+
				"in its place, such as 3=127.0.0.1:7204", arg)
		}
		if slices.Contains(old, list[0]) || slices.Contains(addresses, address) {
			return nil, nil, fmt.Errorf("%q: want one new node for each member, and one member for each new node",
				arg)
		}
		old, addresses = append(old, list...), append(addresses, address)
	}
	return old, addresses, nil
}
