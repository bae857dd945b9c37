package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

type answer = overview.Answer

// survey asks every known member for its status in one group, and then the members that the answers name.
func (c *cluster) survey(ctx context.Context, group uint64) []answer {
	var answers []answer
	for len(answers) < len(c.asked) {
		news := make([]answer, len(c.asked)-len(answers))
		var asking sync.WaitGroup
		for i := range news {
			news[i].Member = c.asked[len(answers)+i]
			asking.Go(func() { news[i].Status, news[i].Err = c.ask(ctx, news[i].Member, group) })
		}
		asking.Wait()
		answers = append(answers, news...)
		for i := range news {
			s, g := news[i].Status, news[i].Group(group)
			if g != nil {
				c.learn(&g.Membership)
			}
			if e, ok := errors.AsType[*overview.StrangerError](news[i].Err); ok && e.ID != 0 { // the file may have a wrong id
				c.learn(&admin.Membership{Voters: []admin.Member{{ID: e.ID, Admin: news[i].Member.Admin}}})
			}
			if s != nil && c.id == "" {
				c.id = s.Cluster
			}
			if s != nil && !knowsMembers(s, g) {
				c.learn(&admin.Membership{Voters: s.Configured})
			}
		}
	}
	return overview.OneForEach(answers)
}

// knowsMembers reports whether a node can be relied on for the members of a group. g is nil if the group does not run there. A
// group that waits for a repair or a new log has not loaded its membership.
func knowsMembers(s *admin.Status, g *admin.Group) bool {
	if s.State == admin.StateWaiting || s.State == admin.StateRefused {
		return false
	}
	return g == nil || len(g.Membership.Voters) > 0
}

// groups returns the ids of all groups, in order, as the leader of the first group knows them. Another member may lag,
// and a node that is being added knows only the groups that it has joined.
func (c *cluster) groups(ctx context.Context) ([]uint64, error) {
	for {
		groups, err := c.catalog(ctx)
		if err == nil {
			return groups, nil
		}
		if _, final := errors.AsType[*exitError](err); final {
			return nil, err
		}
		c.say("waiting to learn which groups there are: %v", err)
		if !pause(ctx) {
			return nil, bad("not done: %s; which groups there are is not known: %w", why(ctx), err)
		}
	}
}

// catalog makes one attempt for groups. It asks the member that answered last time, or else looks for the leader of the
// first group.
func (c *cluster) catalog(ctx context.Context) ([]uint64, error) {
	if c.catalogAt != "" {
		if list, err := c.groupsAt(ctx, c.catalogAt); err == nil && list.Catalog != nil {
			return list.Catalog, nil
		}
	}
	answers := c.survey(ctx, firstGroup)
	m := overview.Newest(answers, firstGroup)
	if m == nil {
		return nil, noAnswer(answers)
	}
	address, leads := leaderOf(answers, firstGroup)
	if !leads {
		if err := c.askVoters(ctx, m); err != nil {
			return nil, err
		}
	}
	if address == "" {
		return nil, errNoLeader
	}
	list, err := c.groupsAt(ctx, address)
	switch {
	case err != nil:
		if lost := c.askVoters(ctx, m); lost != nil {
			err = lost
		}
		return nil, err
	case list.Catalog != nil:
		c.catalogAt = address
		return list.Catalog, nil
	case !leads:
		return nil, errNoLeader
	}
	for _, g := range list.Groups { // an older node sends no catalog; as the leader of the first group it runs all groups
		list.Catalog = append(list.Catalog, g.Group)
	}
	return list.Catalog, nil
}

var errNoLeader = errors.New("the first group has no leader")

// groupsAt asks a member for the groups that it runs, and for the ids of all.
func (c *cluster) groupsAt(ctx context.Context, address string) (list admin.Groups, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	err = c.call(ctx, http.MethodGet, address, "/v1/groups?catalog=true", nil, &list)
	return list, err
}

// everyGroup calls do for each group on each member. Removed nodes do not learn which groups were removed after them.
// So it skips nodes that are removed from all groups, and groups that only nodes removed from the first group have and
// that have no leader.
func (c *cluster) everyGroup(ctx context.Context, do func(on *admin.Status, g *admin.Group)) error {
	answers := c.survey(ctx, firstGroup)
	heard := false
	alive := make(map[uint64]bool)
	type found struct {
		on    *admin.Status
		group *admin.Group
	}
	var all []found
	for _, a := range answers {
		if a.Err != nil || a.IsOut() {
			continue
		}
		var list admin.Groups
		if err := c.call(ctx, http.MethodGet, a.Member.Admin, "/v1/groups", nil, &list); err != nil {
			return bad("%w", err)
		}
		heard = true
		for i := range list.Groups {
			g := &list.Groups[i]
			g.Leader = replicaid.Member(g.Leader)
			g.Membership.ToMembers()
			all = append(all, found{a.Status, g})
			if g.Group == firstGroup && g.Role == "leader" {
				c.catalogAt = a.Member.Admin
			}
			if a.Status.State != admin.StateRemoved || g.Leader != 0 {
				alive[g.Group] = true
			}
		}
	}
	if !heard {
		return noAnswer(answers)
	}
	for _, f := range all {
		if alive[f.group.Group] {
			do(f.on, f.group)
		}
	}
	return nil
}

// ask asks one member for its status, with one group, or with all if group is 0.
func (c *cluster) ask(ctx context.Context, m admin.Member, group uint64) (*admin.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s := new(admin.Status)
	path := "/v1/status"
	if group != 0 {
		path += fmt.Sprintf("?group=%d", group)
	}
	if err := c.call(ctx, http.MethodGet, m.Admin, path, nil, s); err != nil {
		if e, ok := errors.AsType[*wayError](err); ok {
			err = e.err
		}
		return nil, err
	}
	if err := overview.Check(s, m.ID, c.id); err != nil {
		return nil, err
	}
	s.ToMembers()
	return s, nil
}

// cutShort returns an error if the command was interrupted during the survey: members that did not answer may be healthy.
func cutShort(answers []answer) error {
	if slices.ContainsFunc(answers, func(a answer) bool { return errors.Is(a.Err, errInterrupted) }) {
		return bad("interrupted before every member has answered")
	}
	return nil
}

// noAnswer says that no member responds, or that those which respond are not ready.
func noAnswer(answers []answer) error {
	if err := cutShort(answers); err != nil {
		return err
	}
	var errs []error
	summary := "no member answers; name one that runs with --admin HOST:PORT"
	for _, a := range answers {
		err := a.Err
		if err == nil {
			err = errors.New(a.Status.NotReady)
		}
		if a.Status != nil && a.Status.State != admin.StateWaiting && !a.IsOut() {
			summary = "no member is ready; connect status says what to do"
		}
		errs = append(errs, fmt.Errorf("%s: %w", a.Member.Admin, err))
	}
	return bad("%s\n%w", summary, errors.Join(errs...))
}
