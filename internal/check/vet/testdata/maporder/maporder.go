// Package maporder has loops over Go maps. Those named "missed…" depend on the order, but are not reported.
package maporder

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/connectraft/connect/statemachine"
)

type State struct {
	Jobs, Other map[string]string
	Load        map[string]int
	Lists       map[string][]string
	List        []string
	Text        string
	Total       int
	Due         statemachine.Timers[string]
	Events      statemachine.Feed[string]
	Mail        statemachine.Outbox[string]
	Catalog     map[string][]string
}

var _ = statemachine.Write("firstidle", (*State).firstIdle)

func (s *State) firstIdle(m statemachine.Meta, a string) ([]string, error) {
	for w := range s.Jobs { // want if several entries match
		if s.Jobs[w] == "" {
			s.Jobs[w] = a
			return []string{w}, nil
		}
	}
	return nil, nil
}

var _ = statemachine.Write("evictany", (*State).evictAny)

func (s *State) evictAny(m statemachine.Meta, a string) ([]string, error) {
	for k := range s.Jobs { // want if several entries match
		delete(s.Jobs, k)
		break
	}
	return nil, nil
}

var _ = statemachine.Write("pick", (*State).pick)

func (s *State) pick(m statemachine.Meta, a string) ([]string, error) {
	var found string
	for k, n := range s.Load { // want if several entries match
		if n < 3 {
			found = k
			break
		}
	}
	s.Text = found
	return nil, nil
}

var _ = statemachine.Write("listinresult", (*State).listInResult)

func (s *State) listInResult(m statemachine.Meta, a string) ([]string, error) {
	var out []string
	for k := range s.Jobs { // want builds a list or a string
		out = append(out, k)
	}
	return out, nil
}

var _ = statemachine.Write("listinstate", (*State).listInState)

func (s *State) listInState(m statemachine.Meta, a string) ([]string, error) {
	for k, n := range s.Load { // want builds a list or a string
		if n == 0 {
			s.List = append(s.List, k)
		}
	}
	return nil, nil
}

var _ = statemachine.Write("joined", (*State).joined)

func (s *State) joined(m statemachine.Meta, a string) ([]string, error) {
	var parts []string
	for k, v := range s.Jobs { // want builds a list or a string
		parts = append(parts, k+v)
	}
	s.Text = strings.Join(parts, ",")
	return nil, nil
}

var _ = statemachine.Write("concatenated", (*State).concatenated)

func (s *State) concatenated(m statemachine.Meta, a string) ([]string, error) {
	for k := range s.Jobs { // want builds a list or a string
		s.Text += k
	}
	return nil, nil
}

var _ = statemachine.Write("collected", (*State).collected)

func (s *State) collected(m statemachine.Meta, a string) ([]string, error) {
	return slices.Collect(maps.Keys(s.Jobs)), nil // want this list
}

var _ = statemachine.Write("firstkey", (*State).firstKey)

func (s *State) firstKey(m statemachine.Meta, a string) ([]string, error) {
	keys := slices.Collect(maps.Keys(s.Jobs)) // want this list
	s.Text = keys[0]
	return nil, nil
}

var _ = statemachine.Write("batch", (*State).batch)

func (s *State) batch(m statemachine.Meta, a string) ([]string, error) {
	var out []string
	for k := range s.Jobs { // want if several entries match
		if len(out) == 10 {
			break
		}
		out = append(out, k)
	}
	slices.Sort(out)
	return out, nil
}

var _ = statemachine.Write("timers", (*State).timers)

func (s *State) timers(m statemachine.Meta, a string) ([]string, error) {
	for k := range s.Jobs { // want timers
		s.Due.Set(k, m.Time)
	}
	return nil, nil
}

var _ = statemachine.Write("sum", (*State).sum)

func (s *State) sum(m statemachine.Meta, a string) ([]string, error) {
	for _, n := range s.Load {
		s.Total += n
	}
	return nil, nil
}

var _ = statemachine.Write("copied", (*State).copied)

func (s *State) copied(m statemachine.Meta, a string) ([]string, error) {
	for k, v := range s.Jobs {
		s.Other[k] = v
	}
	return nil, nil
}

var _ = statemachine.Write("sortedkeys", (*State).sortedKeys)

func (s *State) sortedKeys(m statemachine.Meta, a string) ([]string, error) {
	for _, k := range slices.Sorted(maps.Keys(s.Jobs)) {
		s.List = append(s.List, k)
	}
	return nil, nil
}

var _ = statemachine.Write("sortedlater", (*State).sortedLater)

func (s *State) sortedLater(m statemachine.Meta, a string) ([]string, error) {
	var out []string
	for k := range s.Jobs {
		out = append(out, k)
	}
	sort.Strings(out)
	return out, nil
}

var _ = statemachine.Write("sortedinstate", (*State).sortedInState)

func (s *State) sortedInState(m statemachine.Meta, a string) ([]string, error) {
	for k := range s.Jobs {
		s.List = append(s.List, k)
	}
	slices.Sort(s.List)
	return nil, nil
}

var _ = statemachine.Write("sortedcollection", (*State).sortedCollection)

func (s *State) sortedCollection(m statemachine.Meta, a string) ([]string, error) {
	keys := slices.Collect(maps.Keys(s.Jobs))
	slices.Sort(keys)
	return keys, nil
}

var _ = statemachine.Write("deletedlater", (*State).deletedLater)

func (s *State) deletedLater(m statemachine.Meta, a string) ([]string, error) {
	var old []string
	for k := range s.Jobs {
		old = append(old, k)
	}
	for _, k := range old {
		delete(s.Jobs, k)
	}
	s.Total = len(old)
	return nil, nil
}

var _ = statemachine.Write("deleted", (*State).deleted)

func (s *State) deleted(m statemachine.Meta, a string) ([]string, error) {
	for k, n := range s.Load {
		if n == 0 {
			delete(s.Load, k)
		}
	}
	return nil, nil
}

var _ = statemachine.Write("maximum", (*State).maximum)

func (s *State) maximum(m statemachine.Meta, a string) ([]string, error) {
	for _, n := range s.Load {
		if n > s.Total {
			s.Total = n
		}
	}
	return nil, nil
}

var _ = statemachine.Write("exists", (*State).exists)

func (s *State) exists(m statemachine.Meta, a string) ([]string, error) {
	found := false
	for _, n := range s.Load {
		if n > 3 {
			found = true
			break
		}
	}
	if found {
		s.Total++
	}
	return nil, nil
}

var _ = statemachine.Write("validated", (*State).validated)

func (s *State) validated(m statemachine.Meta, a string) ([]string, error) {
	for k, n := range s.Load {
		if n < 0 {
			return nil, fmt.Errorf("%s is negative", k)
		}
	}
	return nil, nil
}

var _ = statemachine.Write("lookup", (*State).lookup)

func (s *State) lookup(m statemachine.Meta, a string) ([]string, error) {
	for k, v := range s.Jobs {
		if v == a {
			return []string{k}, nil
		}
	}
	return nil, nil
}

var _ = statemachine.Write("perkey", (*State).perKey)

func (s *State) perKey(m statemachine.Meta, a string) ([]string, error) {
	for k, v := range s.Jobs {
		s.Lists[k] = append(s.Lists[k], v)
	}
	return nil, nil
}

var _ = statemachine.Write("onlyelement", (*State).onlyElement)

func (s *State) onlyElement(m statemachine.Meta, a string) ([]string, error) {
	if len(s.Jobs) == 1 {
		for k := range s.Jobs {
			return []string{k}, nil
		}
	}
	return nil, nil
}

var _ = statemachine.Write("innerbreak", (*State).innerBreak)

func (s *State) innerBreak(m statemachine.Meta, a string) ([]string, error) {
	for k, list := range s.Lists {
		for _, v := range list {
			if v != "" {
				s.Jobs[k] = v
				break
			}
		}
	}
	return nil, nil
}

var _ = statemachine.Write("logged", (*State).logged)

func (s *State) logged(m statemachine.Meta, a string) ([]string, error) {
	var names []string
	for k := range s.Jobs {
		names = append(names, k)
	}
	fmt.Println(strings.Join(names, ","))
	return nil, nil
}

var _ = statemachine.Write("missedtie", (*State).missedTie)

func (s *State) missedTie(m statemachine.Meta, a string) ([]string, error) {
	least := 1000
	for k, n := range s.Load {
		if n < least {
			least, s.Text = n, k
		}
	}
	return nil, nil
}

var _ = statemachine.Write("missedcounter", (*State).missedCounter)

func (s *State) missedCounter(m statemachine.Meta, a string) ([]string, error) {
	for k := range s.Jobs {
		s.Total++
		s.Load[k] = s.Total
	}
	return nil, nil
}

var _ = statemachine.Write("missedfilter", (*State).missedFilter)

func (s *State) missedFilter(m statemachine.Meta, a string) ([]string, error) {
	for k, v := range s.Jobs {
		if v == a && s.Load[k] == 0 {
			s.Load[k]++
			break
		}
	}
	return nil, nil
}
