package main

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
)

var (
	errScoreBound = errors.New("min or max is not a float")
	errTextBound  = errors.New("min or max not valid string range item")
)

// order selects how range bounds are interpreted.
type order int

const (
	byRank order = iota
	byScore
	byText // lexicographic; requires all members to have the same score
)

// rangeFinder resolves parsed bounds to ranks in a sorted set.
type rangeFinder func(*sortedSet) ranks

func (r *request) bounds(by order, low, high string) (rangeFinder, error) {
	switch by {
	case byScore:
		return r.scoreBounds(low, high)
	case byText:
		return textBounds(low, high)
	}
	first, isFirst := parseInteger(low)
	last, isLast := parseInteger(high)
	if !isFirst || !isLast {
		return nil, errNotInteger
	}
	return func(s *sortedSet) ranks {
		from, to := between(first, last, s.size())
		return ranks{from, to}
	}, nil
}

// scoreBounds parses a score range. A "(" prefix makes a bound exclusive.
func (r *request) scoreBounds(low, high string) (rangeFinder, error) {
	low, isLowOut := strings.CutPrefix(low, "(")
	high, isHighOut := strings.CutPrefix(high, "(")
	lowest, isLow := r.scoreBound(low)
	highest, isHigh := r.scoreBound(high)
	if !isLow || !isHigh {
		return nil, errScoreBound
	}
	return func(s *sortedSet) ranks {
		return ranks{
			s.rankOf(func(e scored) bool { return e.score < lowest || isLowOut && e.score == lowest }),
			s.rankOf(func(e scored) bool { return e.score < highest || !isHighOut && e.score == highest }),
		}
	}, nil
}

// scoreBound parses one bound; an empty string means 0. In scripts, leading whitespace and overflow are also accepted, as in Redis.
func (r *request) scoreBound(text string) (float64, bool) {
	if r.inScript {
		text = r.terminated(text)
		text = r.decimal(cmp.Or(strings.TrimLeft(text, whiteSpace), text))
		if f, err := strconv.ParseFloat(text, 64); errors.Is(err, strconv.ErrRange) && !strings.Contains(text, "_") {
			return f, true
		} else if err != nil && text != "" { // parsing again would copy text into a second error
			return 0, false
		}
	}
	return parseFloat(cmp.Or(text, "0"))
}

// textBounds parses a lexicographic range. A "[" prefix is inclusive, "(" is exclusive, and "-" and "+" are unbounded.
func textBounds(low, high string) (rangeFinder, error) {
	isBeforeLow, isLow := textBound(low, false)
	isBeforeHigh, isHigh := textBound(high, true)
	if !isLow || !isHigh {
		return nil, errTextBound
	}
	return func(s *sortedSet) ranks { return ranks{s.rankOf(isBeforeLow), s.rankOf(isBeforeHigh)} }, nil
}

// textBound returns a predicate that is true for members before the start of the range or, if isUpper is set, up to its end.
func textBound(bound string, isUpper bool) (isBefore func(scored) bool, ok bool) {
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
