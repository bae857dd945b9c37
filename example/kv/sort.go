package main

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

var errNotScore = errors.New("One or more scores can't be converted into double") //lint:ignore ST1005 the text of Redis

const sortSyntax = " key [BY pattern] [LIMIT offset count] [GET pattern...] [ASC|DESC] [ALPHA]"

var sortCommands = []command{
	read("sort"+sortSyntax+" [STORE destination]", sortKey(true)),
	write("sort.store"+sortSyntax+" [STORE destination]", sortKey(true)).extends("sort", func(c server.Command) bool {
		o, err := parseSort(c, true)
		return err == nil && o.stores
	}),
	read("sort_ro"+sortSyntax, sortKey(false)),
}

type sortOptions struct {
	by            string // a pattern with a star, or #
	keepsOrder    bool
	isAlpha       bool
	isDescending  bool
	offset, count int64
	gets          []string
	stores        bool
	destination   string
}

func parseSort(c server.Command, mayStore bool) (sortOptions, error) {
	o := sortOptions{by: "#", count: -1}
	for i := 1; i < c.Len(); i++ {
		switch option, left := strings.ToLower(c.Arg(i)), c.Len()-i-1; {
		case option == "asc" || option == "desc":
			o.isDescending = option == "desc"
		case option == "alpha":
			o.isAlpha = true
		case option == "limit" && left >= 2:
			offset, isOffset := parseInteger(c.Arg(i + 1))
			count, isCount := parseInteger(c.Arg(i + 2))
			if !isOffset || !isCount {
				return o, errNotInteger
			}
			o.offset, o.count, i = offset, count, i+2
		case option == "by" && left >= 1:
			o.by, i = c.Arg(i+1), i+1
			o.keepsOrder = o.keepsOrder || !strings.Contains(o.by, "*")
		case option == "get" && left >= 1:
			o.gets, i = append(o.gets, c.Arg(i+1)), i+1
		case option == "store" && left >= 1 && mayStore:
			o.stores, o.destination, i = true, c.Arg(i+1), i+1
		default:
			return o, errSyntax
		}
	}
	if o.gets == nil {
		o.gets = []string{"#"}
	}
	return o, nil
}

// sortKeys returns the key that a call of SORT sorts, and its destination if it has one.
func sortKeys(c server.Command) []string {
	if o, err := parseSort(c, true); err == nil && o.stores {
		return []string{c.Arg(0), o.destination}
	}
	return []string{c.Arg(0)}
}

// sorter is a call of SORT.
type sorter struct {
	*request
	sortOptions
	work int // bytes read so far
}

func sortKey(mayStore bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		o, err := parseSort(r.Command, mayStore)
		if err != nil {
			return nil, err
		}
		if o.stores && r.isRead { // a client that encodes its commands itself has left out the name of the write
			return nil, errors.New("with STORE this command is the write sort.store")
		}
		s := sorter{request: r, sortOptions: o}
		defer func() { r.countWork(s.work / readBytesPerStep) }()
		elements, err := s.sorted()
		if err != nil {
			return nil, err
		}
		elements = elements[min(max(0, o.offset), int64(len(elements))):]
		if o.count >= 0 {
			elements = elements[:min(o.count, int64(len(elements)))]
		}
		all, err := s.fetch(elements)
		if err != nil {
			return nil, err
		}
		if !o.stores {
			return all.result()
		}
		r.spend(0, int64(all.bytes)+int64(len(all.items))*storedWordBytes)
		r.countWork(all.bytes / grownBytesPerStep)
		var stored list
		for _, item := range all.items {
			text, _ := item.(string) // what is missing becomes empty
			stored.push(right, text)
		}
		r.replace(o.destination, &stored)
		return stored.size(), nil
	}
}

// elements returns those of a list, a set or a sorted set, in their order.
func (r *request) elements(key string) (all []string, err error) {
	if l, err := find[*list](r, key); err == nil {
		return l.items.Values(), nil
	}
	if s, err := find[*memberSet](r, key); err == nil {
		return s.members.Keys(), nil
	}
	s, err := find[*sortedSet](r, key)
	if err != nil {
		return nil, err
	}
	s.each(ranks{0, s.size()}, false, func(e scored) bool {
		all = append(all, e.member)
		return true
	})
	return all, nil
}

// weighed is an element with what it is sorted by: the score and then the text.
type weighed struct {
	score float64
	text  string
	index int // among the elements
}

func (s *sorter) sorted() ([]string, error) {
	elements, err := s.elements(s.Arg(0))
	s.countWork(len(elements) * 2 * elementSteps)
	if err != nil || s.keepsOrder {
		if s.isDescending {
			slices.Reverse(elements)
		}
		return elements, err
	}
	weights := make([]weighed, len(elements))
	for i, element := range elements {
		if weights[i], err = s.weigh(element); err != nil {
			return nil, err
		}
		weights[i].index = i
	}
	slices.SortFunc(weights, func(a, b weighed) int {
		order := cmp.Compare(a.score, b.score)
		if order == 0 {
			order = strings.Compare(a.text, b.text)
		}
		if s.isDescending {
			order = -order
		}
		return cmp.Or(order, a.index-b.index)
	})
	sorted := make([]string, len(elements))
	for i, w := range weights {
		sorted[i] = elements[w.index]
	}
	return sorted, nil
}

func (s *sorter) weigh(element string) (weighed, error) {
	text, ok := s.substitute(s.by, element)
	if s.work += len(text); s.work > workBytesMax {
		return weighed{}, errMuchWork
	}
	s.spend(int64(len(text))/8, 0)
	if s.isAlpha {
		return weighed{score: float64(oneIf(ok)), text: text}, nil // what is missing comes before what is empty
	}
	text = s.terminated(text)
	score, isNumber := parseFloat(s.decimal(strings.TrimLeft(text, whiteSpace)))
	if !isNumber && text != "" {
		return weighed{}, errNotScore
	}
	return weighed{score: score, text: element}, nil
}

// fetch returns what the patterns of GET name for each element.
func (s *sorter) fetch(elements []string) (all answer, err error) {
	for _, element := range elements {
		s.countWork(len(s.gets) * elementSteps)
		for _, pattern := range s.gets {
			if text, ok := s.substitute(pattern, element); ok {
				all.add(text)
			} else {
				all.addNull()
			}
			if s.work > workBytesMax {
				return all, errMuchWork
			}
			if !all.isFine() {
				return all, errTooMuch
			}
		}
	}
	return all, nil
}

// substitute returns the string or, after ->, the field of a hash that a pattern names when the element replaces its first star.
// The pattern # stands for the element itself.
func (s *sorter) substitute(pattern, element string) (text string, ok bool) {
	if pattern == "#" {
		return element, true
	}
	s.work += len(pattern) + len(element)
	before, after, ok := strings.Cut(pattern, "*")
	if !ok {
		return "", false
	}
	if end, field, _ := strings.Cut(after, "->"); field != "" {
		h, err := find[*hash](s.request, before+element+end)
		if err != nil {
			return "", false
		}
		return h.fields.Get(field)
	}
	value, ok, _ := s.text(before + element + after) // another type counts as missing
	return value.String(), ok
}
