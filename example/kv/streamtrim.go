package main

import "errors"

//lint:file-ignore ST1005 the messages must match Redis

var (
	errTwoTrims      = errors.New("syntax error, MAXLEN and MINID options at the same time are not compatible")
	errTrimLength    = errors.New("ERR The MAXLEN argument must be >= 0.")
	errTrimLimit     = errors.New("ERR The LIMIT argument must be >= 0.")
	errLimitAlone    = errors.New("syntax error, LIMIT cannot be used without specifying a trimming strategy")
	errNoTrim        = errors.New("syntax error, XTRIM must be called with a trimming strategy")
	errLimitForExact = errors.New("syntax error, LIMIT cannot be used without the special ~ option")
)

// approximateTrimMax is the default LIMIT for approximate (~) trimming.
const approximateTrimMax = 100 * blockEntriesMax

// trimOptions holds the trimming options of XADD and XTRIM.
type trimOptions struct {
	by            string // "maxlen", "minid", or "" for no trimming
	maxLength     int64
	minID         streamID
	isApproximate bool // only entire blocks are removed

	limit    int64 // 0 means unlimited
	hasLimit bool
}

// parseOption parses the trimming option at argument i and returns the number of arguments consumed, or 0 for any other option.
func (t *trimOptions) parseOption(r *request, i int) (consumed int, err error) {
	if i+1 >= r.Len() {
		return 0, nil
	}
	switch name, value := keyword(r.Arg(i)), r.Arg(i+1); name {
	case "limit":
		t.hasLimit = true
		t.limit, err = parseAtLeast(value, 0, errTrimLimit)
		return 2, err
	case "maxlen", "minid":
		if t.by != "" {
			return 0, errTwoTrims
		}
		t.by, consumed = name, 2
		if (value == "~" || value == "=") && i+2 < r.Len() {
			t.isApproximate, value, consumed = value == "~", r.Arg(i+2), 3
		}
		if name == "maxlen" {
			t.maxLength, err = parseAtLeast(value, 0, errTrimLength)
		} else {
			t.minID, err = parseID(value, 0)
		}
	}
	return consumed, err
}

// parseAtLeast parses an integer. If it is below least, the result is 0 and errLess, which may be nil.
func parseAtLeast(text string, least int64, errLess error) (int64, error) {
	n, ok := parseInteger(text)
	switch {
	case !ok:
		return 0, errNotInteger
	case n < least:
		return 0, errLess
	}
	return n, nil
}

func (t *trimOptions) check(isRequired bool) error {
	switch {
	case t.by == "" && t.limit > 0:
		return errLimitAlone
	case t.by == "" && isRequired:
		return errNoTrim
	case t.hasLimit && !t.isApproximate:
		return errLimitForExact
	}
	return nil
}

// trim removes the oldest entries, one block at a time, and returns the number removed.
func (s *stream) trim(t trimOptions) (removed int) {
	if t.isApproximate && !t.hasLimit {
		t.limit = approximateTrimMax
	}
	for t.by != "" && s.length > 0 {
		_, b, _ := s.blocks.Min()
		n, _ := b.search(t.minID)
		isEntireBlock := b.ids.last.isBefore(t.minID)
		if t.by == "maxlen" {
			n = int(max(0, min(int64(len(b.entries)), int64(s.length)-t.maxLength)))
			isEntireBlock = n == len(b.entries)
		}
		if n == 0 || t.isApproximate && !isEntireBlock || t.limit > 0 && int64(removed+n) > t.limit {
			break
		}
		s.shrink(b, b.entries[n:])
		removed += n
	}
	return removed
}

func trimStream(r *request) (any, error) {
	var t trimOptions
	for i := 1; i < r.Len(); {
		consumed, err := t.parseOption(r, i)
		if err != nil {
			return nil, err
		}
		if consumed == 0 {
			return nil, errSyntax
		}
		i += consumed
	}
	if err := t.check(true); err != nil {
		return nil, err
	}
	s, err := findForWrite[*stream](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	removed := s.trim(t)
	r.countRemoved(removed)
	if removed > 0 {
		r.save(r.Arg(0), s)
	}
	return removed, nil
}
