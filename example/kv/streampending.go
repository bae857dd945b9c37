package main

import (
	"strconv"
	"strings"

	"github.com/connectraft/connect/server"
)

// idleClock returns the current time for computing idle durations. Reads cannot use r.now, which is set only if some key has an expiry.
func (r *request) idleClock() int64 {
	if !r.isRead {
		return r.now
	}
	return max(r.clock.now(), r.clock.last) / 1000
}

// pendingFilter holds the arguments of the extended form of XPENDING.
type pendingFilter struct {
	minIdle, count int64
	ids            idRange
	consumer       int // index of the optional consumer argument
}

func (r *request) pendingFilter() (f pendingFilter, err error) {
	if r.Len() < 5 || r.Len() > 8 {
		return f, errSyntax
	}
	i := 2
	if strings.EqualFold(r.Arg(i), "idle") {
		if f.minIdle, err = parseAtLeast(r.Arg(i+1), 0, nil); err != nil {
			return f, err
		}
		if i += 2; r.Len() < i+3 {
			return f, errSyntax
		}
	}
	if f.count, err = parseAtLeast(r.Arg(i+2), 0, nil); err != nil {
		return f, err
	}
	f.consumer = i + 3
	f.ids, err = parseRange(r.Arg(i), r.Arg(i+1))
	return f, err
}

func pendingEntries(r *request) (any, error) {
	f, err := r.pendingFilter()
	isSummary := r.Len() == 2
	if err != nil && !isSummary {
		return nil, err
	}
	s, err := find[*stream](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	g, ok := s.groups.Get(r.Arg(1))
	if !ok {
		return nil, errNoKeyOrGroup(r.Arg(0), r.Arg(1))
	}
	if isSummary {
		r.spend(int64(g.consumers.Len()), 0)
		return g.summary()
	}
	items, budget, now := []any{}, newReadBudget(), r.idleClock()
	add := func(d delivery) bool {
		if idle := max(0, now-d.at); f.count > 0 && idle >= f.minIdle && budget.take(5, idBytesMax+len(d.consumer)) {
			items = append(items, []any{d.id.String(), d.consumer, idle, d.count})
		}
		return int64(len(items)) < f.count && !budget.exhausted
	}
	if f.consumer < r.Len() {
		g.eachOf(r.Arg(f.consumer), f.ids, add)
	} else {
		g.each(f.ids, add)
	}
	return budget.result(items)
}

// summary returns the number of pending entries, their lowest and highest ID, and the count per consumer.
func (g *consumerGroup) summary() (any, error) {
	first, ok := g.pending.Min()
	if !ok {
		return []any{0, nil, nil, server.NullArray}, nil
	}
	last, _ := g.pending.Max()
	var counts []any
	budget := newReadBudget()
	g.consumers.Scan(func(name string, c consumer) bool {
		if c.pending > 0 && budget.take(3, len(name)) {
			counts = append(counts, []any{name, strconv.Itoa(c.pending)})
		}
		return !budget.exhausted
	})
	return budget.result([]any{g.pending.Len(), first.id.String(), last.id.String(), counts})
}
