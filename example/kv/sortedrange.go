package main

import (
	"errors"
	"strings"
)

var (
	errLimitByRank = errors.New("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	errScoreByText = errors.New("syntax error, WITHSCORES not supported in combination with BYLEX")
)

var sortedRangeCommands = []command{
	read("zrange key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", getRanked(anyOrder)),
	read("zrevrange key start stop [WITHSCORES]", getRanked(selection{by: byRank, isReversed: true})),
	read("zrangebyscore key min max [WITHSCORES] [LIMIT offset count]", getRanked(selection{by: byScore})),
	read("zrevrangebyscore key max min [WITHSCORES] [LIMIT offset count]",
		getRanked(selection{by: byScore, isReversed: true})),
	read("zrangebylex key min max [LIMIT offset count]", getRanked(selection{by: byText})),
	read("zrevrangebylex key max min [LIMIT offset count]", getRanked(selection{by: byText, isReversed: true})),
	read("zcount key min max", countRanked(byScore)),
	read("zlexcount key min max", countRanked(byText)),
	write("zrangestore destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]", storeRange),
	write("zremrangebyrank key start stop", removeRanked(byRank)),
	write("zremrangebyscore key min max", removeRanked(byScore)),
	write("zremrangebylex key min max", removeRanked(byText)),
}

// selection is a parsed range query on a sorted set.
type selection struct {
	isFree        bool // BYSCORE, BYLEX and REV are allowed, as in ZRANGE
	by            order
	isReversed    bool
	withScores    bool
	offset, count int64 // LIMIT arguments; a negative count means unlimited
	parts         rangeFinder
}

var anyOrder = selection{isFree: true}

// selection parses the bounds at argument first and the options that follow. kind holds the settings implied by the command name.
func (r *request) selection(kind selection, first int) (s selection, err error) {
	s = kind
	s.count = -1
	for i := first + 2; i < r.Len(); i++ {
		switch option := keyword(r.Arg(i)); {
		case option == "withscores" && !strings.HasSuffix(r.Name(), "store"):
			s.withScores = true
		case option == "limit" && i+2 < r.Len():
			if s.offset, s.count, err = r.indexes(i + 1); err != nil {
				return s, err
			}
			i += 2
		case option == "rev" && kind.isFree:
			s.isReversed = true
		case option == "byscore" && kind.isFree:
			s.by = byScore
		case option == "bylex" && kind.isFree:
			s.by = byText
		default:
			return s, errSyntax
		}
	}
	switch {
	case s.by == byRank && s.count != -1:
		return s, errLimitByRank
	case s.by == byText && s.withScores:
		return s, errScoreByText
	}
	low, high := r.Arg(first), r.Arg(first+1)
	if s.isReversed && s.by != byRank {
		low, high = high, low
	}
	s.parts, err = r.bounds(s.by, low, high)
	return s, err
}

func (s *selection) each(of *sortedSet, f func(scored) bool) {
	part := s.parts(of)
	if s.isReversed && s.by == byRank {
		part = ranks{of.size() - part.to, of.size() - part.from}
	}
	size := int64(part.size())
	if s.offset < 0 || s.offset >= size {
		return
	}
	count := size - s.offset
	if s.count >= 0 {
		count = min(count, s.count)
	}
	if s.isReversed {
		part.to -= int(s.offset)
		part.from = part.to - int(count)
	} else {
		part.from += int(s.offset)
		part.to = part.from + int(count)
	}
	of.each(part, s.isReversed, f)
}

func getRanked(kind selection) func(*request) (any, error) {
	return func(r *request) (any, error) {
		wanted, err := r.selection(kind, 1)
		if err != nil {
			return nil, err
		}
		s, err := find[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		var all answer
		wanted.each(s, func(e scored) bool { return all.addScored(e, wanted.withScores) })
		if wanted.withScores {
			return all.asPairs()
		}
		return all.result()
	}
}

func storeRange(r *request) (any, error) {
	wanted, err := r.selection(anyOrder, 2)
	if err != nil {
		return nil, err
	}
	s, err := find[*sortedSet](r, r.Arg(1))
	if err != nil {
		return nil, err
	}
	result := new(sortedSet)
	wanted.each(s, func(e scored) bool {
		result.set(e.member, e.score)
		return true
	})
	r.countWork(result.size() * elementSteps)
	r.replace(r.Arg(0), result)
	return result.size(), nil
}

func countRanked(by order) func(*request) (any, error) {
	return func(r *request) (any, error) {
		parts, err := r.bounds(by, r.Arg(1), r.Arg(2))
		if err != nil {
			return nil, err
		}
		s, err := find[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		return parts(s).size(), nil
	}
}

func removeRanked(by order) func(*request) (any, error) {
	return func(r *request) (any, error) {
		parts, err := r.bounds(by, r.Arg(1), r.Arg(2))
		if err != nil {
			return nil, err
		}
		s, err := change[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		part := parts(s)
		r.countRemoved(part.size())
		for range part.size() {
			s.remove(s.at(part.from).member)
		}
		r.keep(r.Arg(0), s)
		return part.size(), nil
	}
}
