package main

import (
	"math"
	"strings"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/server"
)

// fullCountDefault is the default COUNT of XINFO STREAM FULL.
const fullCountDefault = 10

func (r *request) requireStream() (*stream, error) {
	s, err := find[*stream](r, r.Arg(0))
	if err == nil && !s.exists {
		err = errNoKey
	}
	return s, err
}

// describeStream implements XINFO STREAM. The radix tree statistics are derived from the block count.
func describeStream(r *request) (any, error) {
	s, err := r.requireStream()
	if err != nil {
		return nil, err
	}
	first, last := s.ends()
	info := server.Map{"length", s.length, "radix-tree-keys", s.blockCount(), "radix-tree-nodes", s.blockCount() + 1,
		"last-generated-id", s.lastID.String(), "max-deleted-entry-id", s.lastDeleted.String(), "entries-added", s.added,
		"recorded-first-entry-id", first.id.String()}
	switch {
	case r.Len() == 1 && s.length == 0:
		return append(info, "groups", s.groups.Len(), "first-entry", nil, "last-entry", nil), nil
	case r.Len() == 1:
		return append(info, "groups", s.groups.Len(), "first-entry", first.response(), "last-entry", last.response()), nil
	}
	count, err := r.fullCount()
	if err != nil {
		return nil, err
	}
	budget := newReadBudget()
	entries := s.list(allIDs, false, count, &budget)
	groups := describeEach(&s.groups, &budget, func(_ string, g *consumerGroup) server.Map { return s.describeFully(g, count, &budget) })
	return budget.result(append(info, "entries", entries, "groups", groups))
}

func (r *request) fullCount() (int64, error) {
	switch {
	case !strings.EqualFold(r.Arg(1), "full"), r.Len() != 2 && (r.Len() != 4 || r.optionWithValue(2) != "count"):
		return 0, r.errSubcommandSyntax()
	case r.Len() == 2:
		return fullCountDefault, nil
	}
	switch count, ok := parseInteger(r.Arg(3)); {
	case !ok:
		return 0, errNotInteger
	case count < 0:
		return fullCountDefault, nil
	case count == 0:
		return math.MaxInt64, nil
	default:
		return count, nil
	}
}

// describeFully describes a group with its consumers, and lists at most count deliveries for each.
func (s *stream) describeFully(g *consumerGroup, count int64, budget *responseBudget) server.Map {
	groupPending := []any{}
	g.each(allIDs, func(d delivery) bool {
		groupPending = append(groupPending, []any{d.id.String(), d.consumer, d.at, d.count})
		return budget.take(5, idBytesMax+len(d.consumer)) && int64(len(groupPending)) < count
	})
	consumers := describeEach(&g.consumers, budget, func(name string, c consumer) server.Map {
		consumerPending := []any{}
		g.eachOf(name, allIDs, func(d delivery) bool {
			consumerPending = append(consumerPending, []any{d.id.String(), d.at, d.count})
			return budget.take(4, idBytesMax) && int64(len(consumerPending)) < count
		})
		return server.Map{"seen-time", c.seenAt, "pel-count", c.pending, "pending", consumerPending}
	})
	return append(s.progress(g), "pel-count", g.pending.Len(), "pending", groupPending, "consumers", consumers)
}

func (s *stream) progress(g *consumerGroup) server.Map {
	var read any
	if g.read != unknownCount {
		read = g.read
	}
	return server.Map{"last-delivered-id", g.lastID.String(), "entries-read", read, "lag", s.lag(g)}
}

// describeEach returns one map per group or consumer, with the name as its first field.
func describeEach[T any](all *btree.Map[string, T], budget *responseBudget, describe func(name string, item T) server.Map) []any {
	items := []any{}
	all.Scan(func(name string, item T) bool {
		info := append(server.Map{"name", name}, describe(name, item)...)
		items = append(items, info)
		return budget.take(1+len(info), idBytesMax+len(name))
	})
	return items
}

func describeGroups(r *request) (any, error) {
	s, err := r.requireStream()
	if err != nil {
		return nil, err
	}
	budget := newReadBudget()
	return budget.result(describeEach(&s.groups, &budget, func(_ string, g *consumerGroup) server.Map {
		return append(server.Map{"consumers", g.consumers.Len(), "pending", g.pending.Len()}, s.progress(g)...)
	}))
}

func describeConsumers(r *request) (any, error) {
	s, err := r.requireStream()
	if err != nil {
		return nil, err
	}
	g, ok := s.groups.Get(r.Arg(1))
	if !ok {
		return nil, errNoGroup(r.Arg(0), r.Arg(1))
	}
	budget, now := newReadBudget(), r.idleClock()
	return budget.result(describeEach(&g.consumers, &budget, func(_ string, c consumer) server.Map {
		return server.Map{"pending", c.pending, "idle", max(0, now-c.seenAt)}
	}))
}
