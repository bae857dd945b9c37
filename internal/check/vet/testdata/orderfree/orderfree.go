// Package orderfree has writes whose results do not depend on the order of a Go map. For three of them, the source
// does not show that.
package orderfree

import (
	"maps"
	"slices"
	"sort"

	"github.com/connectraft/connect/statemachine"
)

type member struct {
	IsOwner  bool
	From, To int
}

type State struct {
	Members map[string]member
	Votes   map[string]int
	Names   []string
	Total   int
}

type report struct{ Names []string }

var _ = statemachine.Write("sortedbyhelper", func(s *State, _ statemachine.Meta, _ int) (int, error) {
	s.Names = nil
	for name := range s.Members {
		s.Names = append(s.Names, name)
	}
	s.sortNames()
	return 0, nil
})

func (s *State) sortNames() { slices.Sort(s.Names) }

var _ = statemachine.Write("sortedbycaller", func(s *State, _ statemachine.Meta, _ int) ([]string, error) {
	names := func() []string { return slices.Collect(maps.Keys(s.Members)) }()
	sort.Strings(names)
	return names, nil
})

var _ = statemachine.Write("sortedinresult", func(s *State, _ statemachine.Meta, _ int) (report, error) {
	r := report{Names: slices.Collect(maps.Keys(s.Members))}
	slices.Sort(r.Names)
	return r, nil
})

var _ = statemachine.Write("onlykey", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	if len(s.Members) != 1 {
		return "", nil
	}
	return slices.Collect(maps.Keys(s.Members))[0], nil
})

var _ = statemachine.Write("onlykeyinlist", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	names := slices.Collect(maps.Keys(s.Members))
	if len(names) != 1 {
		return "", nil
	}
	return names[0], nil
})

var _ = statemachine.Write("onlykeyinloop", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	if len(s.Members) > 1 {
		return "", nil
	}
	for name := range maps.Keys(s.Members) {
		return name, nil
	}
	return "", nil
})

var _ = statemachine.Write("closureinloop", func(s *State, _ statemachine.Meta, _ int) (int, error) {
	for _, n := range s.Votes {
		s.Total += func() int { return 2 * n }()
	}
	return 0, nil
})

// Only one member is the owner.
var _ = statemachine.Write("owner", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	for name, m := range s.Members { // want if several entries match
		if m.IsOwner {
			return name, nil
		}
	}
	return "", nil
})

var _ = statemachine.Write("majority", func(s *State, _ statemachine.Meta, _ int) (string, error) {
	for name, n := range s.Votes { // want if several entries match
		if 2*n > s.Total {
			return name, nil
		}
	}
	return "", nil
})

// The ranges are disjoint.
var _ = statemachine.Write("inrange", func(s *State, _ statemachine.Meta, at int) (string, error) {
	for name, m := range s.Members { // want if several entries match
		if m.From <= at && at < m.To {
			return name, nil
		}
	}
	return "", nil
})

var _ = statemachine.Write("syntax", func(s *State, _ statemachine.Meta, _ int) (n int, _ error) {
	_ = slices.Collect(maps.Keys(s.Votes))
	for range s.Votes {
		n++
	}
	for name := range s.Votes {
		_ = name
		_, ok := s.Members[name]
		_, ok = s.Members[name]
		switch v := any(ok).(type) {
		default:
			_ = v
		}
		if ok {
			break
		}
	}
	return
})
