package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// groupOrder is what a command does to all groups. The log of the first group says which others there are, so a
// node joins it before any other and leaves it after all of them: first is for the first group, then rest for
// the others, then last for the first one again. nil is for nothing. Where only one group is changed, rest
// says how.
type groupOrder struct {
	first, rest, last plan
	// named are the members that some group must have at the end.
	named []uint64
}

// groupsAtOnce bounds the groups that are changed at the same time.
const groupsAtOnce = 32

// newChange makes a command that changes members. work does it, from the arguments; group is that of --group, 0
// for all.
func newChange(command *cobra.Command,
	work func(ctx context.Context, c *cluster, group uint64, args []string) error) *cobra.Command {
	var group uint64
	command.Flags().Uint64Var(&group, "group", 0, "only the group of this `id`")
	return newAsk(command, changeLimit, func(ctx context.Context, c *cluster, args []string) error {
		answers := c.survey(ctx, firstGroup) // for the cluster's id, and for other members to ask
		if c.members = overview.Newest(answers, firstGroup); c.members == nil {
			return noAnswer(answers)
		}
		return work(ctx, c, group, args)
	})
}

// follow carries a course out, in one group or for 0 in all, and prints what the groups are like then.
func (c *cluster) follow(ctx context.Context, group uint64, way groupOrder) error {
	var touched atomic.Bool
	watch := func(p plan) plan {
		return func(m *admin.Membership) (admin.ChangeRequest, error) {
			change, err := p(m)
			if !change.Empty() {
				touched.Store(true)
			}
			return change, err
		}
	}
	for _, p := range []*plan{&way.first, &way.rest, &way.last} {
		if *p != nil {
			*p = watch(*p)
		}
	}
	results, err := c.carryOut(ctx, group, way)
	if err != nil {
		return err
	}
	for _, id := range way.named {
		if !slices.ContainsFunc(results, func(m *admin.Membership) bool { return isMember(m, id) }) {
			return bad("no group has member %d: see connect member list", id)
		}
	}
	if !touched.Load() {
		c.say("nothing to do: it is so already")
	}
	return c.printMemberships(results)
}

// carryOut changes one group, or for 0 all, and returns what they are like then in the order of their ids.
func (c *cluster) carryOut(ctx context.Context, group uint64, way groupOrder) ([]*admin.Membership, error) {
	if group != 0 {
		m, err := c.reach(ctx, group, way.rest)
		return []*admin.Membership{m}, err
	}
	groups, err := c.groups(ctx)
	if err != nil {
		return nil, err
	}
	if len(groups) == 1 {
		way.first, way.last = way.rest, nil
	}
	done := make(map[uint64]*admin.Membership)
	if way.first != nil {
		if done[firstGroup], err = c.reach(ctx, firstGroup, way.first); err != nil {
			return nil, err
		}
	}
	if err = c.reachOthers(ctx, way.rest, done); err != nil {
		return nil, err
	}
	if way.last != nil {
		if done[firstGroup], err = c.reach(ctx, firstGroup, way.last); err != nil {
			return nil, err
		}
		// A group that was created before this step began with the members of then.
		if err = c.reachOthers(ctx, way.rest, done); err != nil {
			return nil, err
		}
	}
	var results []*admin.Membership
	for _, id := range slices.Sorted(maps.Keys(done)) {
		results = append(results, done[id])
	}
	return results, nil
}

// reachOthers changes every group but the first one that is not done yet, until there are none.
func (c *cluster) reachOthers(ctx context.Context, lacks plan, done map[uint64]*admin.Membership) error {
	for {
		groups, err := c.groups(ctx)
		if err != nil {
			return err
		}
		groups = slices.DeleteFunc(groups, func(id uint64) bool { return id == firstGroup || done[id] != nil })
		if len(groups) == 0 {
			return nil
		}
		results, err := c.reachAll(ctx, groups, lacks)
		if err != nil {
			return err
		}
		for i, m := range results {
			if m != nil {
				done[groups[i]] = m
				continue
			}
			// It was just created, or was removed meanwhile: the next list says which.
			c.say("waiting for group %d: it runs on no member that answers", groups[i])
			if !pause(ctx) {
				return bad("group %d: not done: %s; it runs on no member that answers", groups[i], why(ctx))
			}
		}
	}
}

// reachAll changes several groups, some at once, and returns their memberships in the same order, nil for one
// that no member runs. After an error it begins no other.
func (c *cluster) reachAll(ctx context.Context, groups []uint64, lacks plan) (
	[]*admin.Membership, error) {
	results := make([]*admin.Membership, len(groups))
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var workers sync.WaitGroup
	for range min(groupsAtOnce, len(groups)) {
		workers.Go(func() {
			for failed.Load() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(groups) {
					return
				}
				var err error
				results[i], err = c.reach(ctx, groups[i], lacks)
				if err != nil && !errors.Is(err, errNowhere) {
					failed.CompareAndSwap(nil, &err)
					return
				}
			}
		})
	}
	workers.Wait()
	if err := failed.Load(); err != nil {
		return nil, *err
	}
	return results, nil
}

// printMemberships prints the groups; of many, only the first.
func (c *cluster) printMemberships(results []*admin.Membership) error {
	if c.json {
		return printLines(c, results)
	}
	const shown = 8
	for i, m := range results {
		if i == shown {
			c.printf("and %d other groups\n", len(results)-shown)
			return nil
		}
		c.printf("group %d: voters %s", m.Group, ids(voterIDs(m)))
		if len(m.Learners) > 0 {
			c.printf(", learners %s", ids(idsOf(m.Learners)))
		}
		c.printf("\n")
	}
	return nil
}
