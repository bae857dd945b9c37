package main

import (
	"errors"
	"strconv"
)

var errCursor = errors.New("invalid cursor")

// A cursor tells how many elements were looked at, in their order, and has a stamp that tells how many were removed
// since:
//
//	| looked at, 29 bits | stamp, 34 bits |
//
// Each removal moves the elements after it up by one place. So the next page begins as many places earlier, and no
// element that is there all the time is missed.
const stampBits = 34

// Bounds of a page, whatever COUNT says.
const (
	pageItemsMax = 1 << 16
	pageBytesMax = 4 << 20
)

// scan is one call of SCAN or a similar command.
type scan struct {
	request *request
	cursor  uint64
	count   int
	pattern string
	kind    string // "" = any
}

// newScan reads the cursor, which is argument i.
func (r *request) newScan(i int) (*scan, error) {
	digits := r.Arg(i)
	if r.inScript && digits == "-0" { // which Lua makes of a 0 in a function that also has a -0
		digits = "0"
	}
	cursor, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return nil, errCursor
	}
	return &scan{request: r, cursor: cursor, count: 10, pattern: "*"}, nil
}

// options reads the arguments from i on.
func (s *scan) options(r *request, i int) error {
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

func (s *scan) wants(text string) bool {
	s.request.spend(4, 0)
	return s.pattern == "*" || s.request.matches(s.pattern, text)
}

// scanned is what a scan goes through.
type scanned struct {
	size  int
	stamp uint64                            // for the next cursor
	since func(stamp uint64) (uint64, bool) // how many elements were removed; false = it is not known
	add   func(page *answer, i int)         // appends element i, if it is wanted
}

// page answers with the next elements. If it is not known how many were removed, the scan begins again.
func (s *scan) page(of scanned) any {
	seen := s.cursor >> stampBits
	removed, ok := of.since(s.cursor % (1 << stampBits))
	if !ok {
		removed = seen
	}
	i := int(seen - min(seen, removed))
	end := min(int(min(seen, uint64(of.size)))+s.count, i+pageItemsMax, of.size)
	page := answer{items: []any{}}
	for ; i < end && page.bytes < pageBytesMax; i++ {
		of.add(&page, i)
	}
	next := uint64(0)
	if i < of.size {
		next = uint64(i)<<stampBits | of.stamp
	}
	return []any{strconv.FormatUint(next, 10), page.items}
}

// scanCollection is HSCAN and similar commands.
func scanCollection[C collection](r *request, scannedOf func(C, *scan) scanned) (any, error) {
	s, err := r.newScan(1)
	if err != nil {
		return nil, err
	}
	c, err := find[C](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	if c.size() == 0 { // Redis does not look at the options then
		return []any{"0", []any{}}, nil
	}
	if err := s.options(r, 2); err != nil {
		return nil, err
	}
	return s.page(scannedOf(c, s)), nil
}
