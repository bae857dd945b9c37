package main

import (
	"errors"
	"strconv"
)

var errCursor = errors.New("invalid cursor")

// A cursor contains the number of elements visited, and a stamp of the removal counter:
//
//	| visited, 29 bits | stamp, 34 bits |
//
// Each removal lowers the rank of later elements by one. The next page therefore starts earlier by the number of removals since the
// stamp, so an element that exists throughout the scan is never missed.
const stampBits = 34

// Page size limits, which override COUNT.
const (
	pageItemsMax = 1 << 16
	pageBytesMax = 4 << 20
)

type scan struct {
	request *request
	cursor  uint64
	count   int
	pattern string
	kind    string // TYPE filter; empty matches all types
}

// newScan parses argument i as a cursor.
func (r *request) newScan(i int) (*scan, error) {
	digits := r.Arg(i)
	if r.inScript && digits == "-0" { // Lua turns the constant 0 into -0 in a function that contains both
		digits = "0"
	}
	cursor, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return nil, errCursor
	}
	return &scan{request: r, cursor: cursor, count: 10, pattern: "*"}, nil
}

func (s *scan) parseOptions(r *request, i int) error {
	for ; i < r.Len(); i += 2 {
		if i+1 == r.Len() {
			return errSyntax
		}
		value := r.Arg(i + 1)
		switch name := keyword(r.Arg(i)); {
		case name == "match":
			s.pattern = value
		case name == "type" && r.Name() == "scan":
			s.kind = keyword(value)
		case name == "count":
			count, ok := parseInteger(value)
			if !ok {
				return errNotInteger
			}
			if count < 1 {
				return errSyntax
			}
			s.count = int(min(count, pageItemsMax))
		default:
			return errSyntax
		}
	}
	return nil
}

func (s *scan) matches(text string) bool {
	s.request.spend(4, 0)
	return s.pattern == "*" || s.request.matches(s.pattern, text)
}

// scanSource is the key space or collection that a scan iterates over.
type scanSource struct {
	size  int
	stamp uint64                            // current removal stamp, stored in the next cursor
	since func(stamp uint64) (uint64, bool) // returns the number of removals since stamp, if known
	add   func(page *arrayBuilder, i int)   // appends element i if it matches the filters
}

// page returns the next cursor and page of elements. If the number of removals is unknown, the scan restarts.
func (s *scan) page(src scanSource) any {
	seen := s.cursor >> stampBits
	removed, ok := src.since(s.cursor % (1 << stampBits))
	if !ok {
		removed = seen
	}
	i := int(seen - min(seen, removed))
	end := min(int(min(seen, uint64(src.size)))+s.count, i+pageItemsMax, src.size)
	page := arrayBuilder{items: []any{}}
	for ; i < end && page.bytes < pageBytesMax; i++ {
		src.add(&page, i)
	}
	next := uint64(0)
	if i < src.size {
		next = uint64(i)<<stampBits | src.stamp
	}
	return []any{strconv.FormatUint(next, 10), page.items}
}

func scanCollection[C collection](r *request, newSource func(C, *scan) scanSource) (any, error) {
	s, err := r.newScan(1)
	if err != nil {
		return nil, err
	}
	c, err := find[C](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	if c.size() == 0 { // Redis skips option validation for a missing key
		return []any{"0", []any{}}, nil
	}
	if err := s.parseOptions(r, 2); err != nil {
		return nil, err
	}
	return s.page(newSource(c, s)), nil
}
