package main

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

var errNotScore = errors.New("One or more scores can't be converted into double") //lint:ignore ST1005 matches Redis

const sortSyntax = " key [BY pattern] [LIMIT offset count] [GET pattern...] [ASC|DESC] [ALPHA]"

var sortCommands = []command{
	read("sort"+sortSyntax+" [STORE destination]", sortKey(true)),
	write("sort.store"+sortSyntax+" [STORE destination]", sortKey(true)).extends("sort", func(c server.Command) bool {
		prefix := func(i int) string { return string(c.Bytes(i)[:min(len(c.Bytes(i)), pageBytes)]) } // enough to find STORE
		o, err := parseSort(c.Len(), prefix, true)
		return err == nil && o.stores
	}),
	read("sort_ro"+sortSyntax, sortKey(false)),
}

type sortOptions struct {
	by            string // a pattern containing *, or # for the element itself
	keepsOrder    bool
	isAlpha       bool
	isDescending  bool
	offset, count int64
	gets          []string
	stores        bool
	destination   string
}

func parseSort(args int, arg func(int) string, mayStore bool) (sortOptions, error) {
	o := sortOptions{by: "#", count: -1}
	for i := 1; i < args; i++ {
		switch option, left := keyword(arg(i)), args-i-1; {
		case option == "asc" || option == "desc":
			o.isDescending = option == "desc"
		case option == "alpha":
			o.isAlpha = true
		case option == "limit" && left >= 2:
			offset, offsetOK := parseInteger(arg(i + 1))
			count, countOK := parseInteger(arg(i + 2))
			if !offsetOK || !countOK {
				return o, errNotInteger
			}
			o.offset, o.count, i = offset, count, i+2
		case option == "by" && left >= 1:
			o.by, i = arg(i+1), i+1
			o.keepsOrder = o.keepsOrder || !strings.Contains(o.by, "*")
		case option == "get" && left >= 1:
			o.gets, i = append(o.gets, arg(i+1)), i+1
		case option == "store" && left >= 1 && mayStore:
			o.stores, o.destination, i = true, arg(i+1), i+1
		default:
			return o, errSyntax
		}
	}
	if o.gets == nil {
		o.gets = []string{"#"}
	}
	return o, nil
}

// sortKeys returns the source key of a SORT command, and its STORE destination if any.
func sortKeys(c server.Command) []string {
	if o, err := parseSort(c.Len(), c.Arg, true); err == nil && o.stores {
		return []string{c.Arg(0), o.destination}
	}
	return []string{c.Arg(0)}
}

// sorter holds the state of one SORT command.
type sorter struct {
	*request
	sortOptions
	work int // bytes read so far
}

func sortKey(mayStore bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		o, err := parseSort(r.Len(), r.Arg, mayStore)
		if err != nil {
			return nil, err
		}
		if o.stores && r.isRead { // a client that encodes commands itself sent "sort" instead of "sort.store"
			return nil, errors.New("with STORE this command is the write sort.store")
		}
		s := sorter{request: r, sortOptions: o}
		defer func() { r.countWork(s.work / readBytesPerStep) }()
		elements, err := s.sorted()
		if err != nil {
			return nil, err
		}
		all, err := s.fetch(elements)
		if err != nil {
			return nil, err
		}
		if !o.stores {
			return all.result()
		}
		r.spend(0, int64(all.bytes)+int64(len(all.items))*storedArgBytes)
		r.countWork(all.bytes / grownBytesPerStep)
		var stored list
		for _, item := range all.items {
			text, _ := item.(string) // null is stored as an empty string
			stored.push(right, text)
		}
		r.replace(o.destination, &stored)
		return stored.size(), nil
	}
}

// elementsOf returns the elements of a list, set or sorted set in a range of ranks.
func elementsOf(c collection, part ranks) []string {
	all := make([]string, 0, part.size())
	add := func(element string) bool {
		all = append(all, element)
		return true
	}
	switch c := c.(type) {
	case *list:
		c.each(part.from, part.to, func(_ int, text string) bool { return add(text) })
	case *memberSet:
		return c.members.Keys()[part.from:part.to]
	case *sortedSet:
		c.each(part, false, func(e scored) bool { return add(e.member) })
	}
	return all
}

// sortItem is an element's sort key, compared by score and then by text.
type sortItem struct {
	score float64
	text  string
	index int // position in the unsorted input
}

// sorted returns the elements within LIMIT, in order.
func (s *sorter) sorted() (sorted []string, err error) {
	if _, exists := s.lookup(s.Arg(0)); !exists {
		return nil, nil
	}
	h, isCollection := s.collections.Get(s.Arg(0))
	if !isCollection || h.kind() == hashKind || h.kind() == streamKind {
		return nil, errWrongType
	}
	size := h.size()
	s.countWork(size * 2 * elementSteps)
	from, to := int(min(max(0, s.offset), int64(size))), size
	if count := s.sortOptions.count; 0 <= count && count < int64(size-from) {
		to = from + int(count)
	}
	if s.keepsOrder && s.isDescending {
		elements := elementsOf(h.collection, ranks{size - to, size - from})
		slices.Reverse(elements)
		return elements, nil
	}
	if s.keepsOrder {
		return elementsOf(h.collection, ranks{from, to}), nil
	}
	elements := elementsOf(h.collection, ranks{0, size})
	items := make([]sortItem, size)
	for i, element := range elements {
		if items[i], err = s.itemFor(element); err != nil {
			return nil, err
		}
		items[i].index = i
	}
	sortRange(items, from, to, 2*bits.Len(uint(size)), func(a, b sortItem) int {
		order := cmp.Compare(a.score, b.score)
		if order == 0 {
			order = strings.Compare(a.text, b.text)
		}
		if s.isDescending {
			order = -order
		}
		return cmp.Or(order, a.index-b.index)
	})
	for _, w := range items[from:to] {
		sorted = append(sorted, elements[w.index])
	}
	return sorted, nil
}

// sortRange is a partial quicksort that orders only the ranks [from, to). After depth partitions it falls back to a full sort,
// which bounds the worst case.
func sortRange(all []sortItem, from, to, depth int, compare func(a, b sortItem) int) {
	from, to = max(from, 0), min(to, len(all))
	if from >= to {
		return
	}
	if depth == 0 || to-from > len(all)/2 {
		slices.SortFunc(all, compare)
		return
	}
	pivot, less := all[mix(uint64(depth))%uint64(len(all))], 0
	for i, w := range all {
		if compare(w, pivot) < 0 {
			all[i], all[less] = all[less], w
			less++
		}
	}
	sortRange(all[:less], from, to, depth-1, compare)
	sortRange(all[less:], from-less, to-less, depth-1, compare)
}

func (s *sorter) itemFor(element string) (sortItem, error) {
	text, ok := s.substitute(s.by, element)
	if s.work += len(text); s.work > workBytesMax {
		return sortItem{}, errWorkLimit
	}
	s.spend(int64(len(text))/8, 0)
	if s.isAlpha {
		return sortItem{score: float64(boolToInt(ok)), text: text}, nil // missing values sort before empty ones
	}
	text = s.cutAtNUL(text)
	score, isNumber := parseFloat(s.hexToDecimal(strings.TrimLeft(text, whiteSpace)))
	if !isNumber && text != "" {
		return sortItem{}, errNotScore
	}
	return sortItem{score: score, text: element}, nil
}

// fetch evaluates the GET patterns for each element.
func (s *sorter) fetch(elements []string) (all arrayBuilder, err error) {
	for _, element := range elements {
		s.countWork(len(s.gets) * elementSteps)
		for _, pattern := range s.gets {
			all.addOrNull(s.substitute(pattern, element))
			if s.work > workBytesMax {
				return all, errWorkLimit
			}
			if !all.fits() {
				return all, errResponseTooLarge
			}
		}
	}
	return all, nil
}

// substitute replaces the first * in pattern with element, and returns the string at that key or, for key->field, the hash field.
// The pattern # yields the element itself.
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
	value, ok, _ := s.getString(before + element + after) // a key of the wrong type counts as missing
	return value.String(), ok
}
