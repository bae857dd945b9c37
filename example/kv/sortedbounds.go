package main

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
)

var (
	errScoreBound = errors.New("min or max is not a float")
	errLexBound   = errors.New("min or max not valid string range item")
)

// order selects how range bounds are interpreted.
type order int

const (
	byRank order = iota
	byScore
	byLex // lexicographic; requires all members to have the same score
)

// rangeFinder resolves parsed bounds to ranks in a sorted set.
type rangeFinder func(*sortedSet) ranks

func (r *request) parseBounds(by order, low, high string) (rangeFinder, error) {
	switch by {
	case byScore:
		return r.scoreBounds(low, high)
	case byLex:
		return lexBounds(low, high)
	}
	first, firstOK := parseInteger(low)
	last, lastOK := parseInteger(high)
	if !firstOK || !lastOK {
		return nil, errNotInteger
	}
	return func(s *sortedSet) ranks {
		from, to := clampRange(first, last, s.size())
		return ranks{from, to}
	}, nil
}

// scoreBounds parses a score range. A "(" prefix makes a bound exclusive.
func (r *request) scoreBounds(low, high string) (rangeFinder, error) {
	low, excludeLow := strings.CutPrefix(low, "(")
	high, excludeHigh := strings.CutPrefix(high, "(")
	lowest, lowOK := r.scoreBound(low)
	highest, highOK := r.scoreBound(high)
	if !lowOK || !highOK {
		return nil, errScoreBound
	}
	return func(s *sortedSet) ranks {
		return ranks{
			s.rankOf(func(e scored) bool { return e.score < lowest || excludeLow && e.score == lowest }),
			s.rankOf(func(e scored) bool { return e.score < highest || !excludeHigh && e.score == highest }),
		}
	}, nil
}

// scoreBound parses one bound; an empty string means 0. In scripts, leading whitespace and overflow are also accepted, as in Redis.
func (r *request) scoreBound(text string) (float64, bool) {
	if r.inScript {
		text = r.cutAtNUL(text)
		text = r.hexToDecimal(cmp.Or(strings.TrimLeft(text, whiteSpace), text))
		if f, err := strconv.ParseFloat(text, 64); errors.Is(err, strconv.ErrRange) && !strings.Contains(text, "_") {
			return f, true
		} else if err != nil && text != "" { // parsing again would copy text into a second error
			return 0, false
		}
	}
	return parseFloat(cmp.Or(text, "0"))
}

// lexBounds parses a lexicographic range. A "[" prefix is inclusive, "(" is exclusive, and "-" and "+" are unbounded.
func lexBounds(low, high string) (rangeFinder, error) {
	isBeforeLow, lowOK := lexBound(low, false)
	isBeforeHigh, highOK := lexBound(high, true)
	if !lowOK || !highOK {
		return nil, errLexBound
	}
	return func(s *sortedSet) ranks { return ranks{s.rankOf(isBeforeLow), s.rankOf(isBeforeHigh)} }, nil
}

// lexBound returns a predicate that is true for members before the start of the range or, if isUpper is set, up to its end.
func lexBound(bound string, isUpper bool) (isBefore func(scored) bool, ok bool) {
	switch {
	case bound == "-" || bound == "+":
		return func(scored) bool { return bound == "+" }, true
	case strings.HasPrefix(bound, "["):
		return func(e scored) bool { return e.member < bound[1:] || isUpper && e.member == bound[1:] }, true
	case strings.HasPrefix(bound, "("):
		return func(e scored) bool { return e.member < bound[1:] || !isUpper && e.member == bound[1:] }, true
	}
	return nil, false
}
