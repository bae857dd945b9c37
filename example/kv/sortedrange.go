package main

import (
	"errors"
	"strings"
)

var (
	errLimitByRank = errors.New("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	errScoresByLex = errors.New("syntax error, WITHSCORES not supported in combination with BYLEX")
)

var sortedRangeCommands = []command{
	read("zrange key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", getRanked(genericRange)),
	read("zrevrange key start stop [WITHSCORES]", getRanked(selection{by: byRank, isReversed: true})),
	read("zrangebyscore key min max [WITHSCORES] [LIMIT offset count]", getRanked(selection{by: byScore})),
	read("zrevrangebyscore key max min [WITHSCORES] [LIMIT offset count]",
		getRanked(selection{by: byScore, isReversed: true})),
	read("zrangebylex key min max [LIMIT offset count]", getRanked(selection{by: byLex})),
	read("zrevrangebylex key max min [LIMIT offset count]", getRanked(selection{by: byLex, isReversed: true})),
	read("zcount key min max", countRanked(byScore)),
	read("zlexcount key min max", countRanked(byLex)),
	write("zrangestore destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]", storeRange),
	write("zremrangebyrank key start stop", removeRanked(byRank)),
	write("zremrangebyscore key min max", removeRanked(byScore)),
	write("zremrangebylex key min max", removeRanked(byLex)),
}

// selection is a parsed range query on a sorted set.
type selection struct {
	isGeneric     bool // BYSCORE, BYLEX and REV are allowed, as in ZRANGE
	by            order
	isReversed    bool
	withScores    bool
	offset, count int64 // LIMIT arguments; a negative count means unlimited
	findRanks     rangeFinder
}

var genericRange = selection{isGeneric: true}

// parseSelection parses the bounds at argument first and the options that follow. kind holds the settings implied by the command name.
func (r *request) parseSelection(kind selection, first int) (s selection, err error) {
	s = kind
	s.count = -1
	for i := first + 2; i < r.Len(); i++ {
		switch option := keyword(r.Arg(i)); {
		case option == "withscores" && !strings.HasSuffix(r.Name(), "store"):
			s.withScores = true
		case option == "limit" && i+2 < r.Len():
			if s.offset, s.count, err = r.parseIndexes(i + 1); err != nil {
				return s, err
			}
			i += 2
		case option == "rev" && kind.isGeneric:
			s.isReversed = true
		case option == "byscore" && kind.isGeneric:
			s.by = byScore
		case option == "bylex" && kind.isGeneric:
			s.by = byLex
		default:
			return s, errSyntax
		}
	}
	switch {
	case s.by == byRank && s.count != -1:
		return s, errLimitByRank
	case s.by == byLex && s.withScores:
		return s, errScoresByLex
	}
	low, high := r.Arg(first), r.Arg(first+1)
	if s.isReversed && s.by != byRank {
		low, high = high, low
	}
	s.findRanks, err = r.parseBounds(s.by, low, high)
	return s, err
}

func (s *selection) each(set *sortedSet, f func(scored) bool) {
	part := s.findRanks(set)
	if s.isReversed && s.by == byRank {
		part = ranks{set.size() - part.to, set.size() - part.from}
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
	set.each(part, s.isReversed, f)
}

func getRanked(kind selection) func(*request) (any, error) {
	return func(r *request) (any, error) {
		query, err := r.parseSelection(kind, 1)
		if err != nil {
			return nil, err
		}
		s, err := find[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		var all arrayBuilder
		query.each(s, func(e scored) bool { return all.addScored(e, query.withScores) })
		if query.withScores {
			return all.asPairs()
		}
		return all.result()
	}
}

func storeRange(r *request) (any, error) {
	query, err := r.parseSelection(genericRange, 2)
	if err != nil {
		return nil, err
	}
	s, err := find[*sortedSet](r, r.Arg(1))
	if err != nil {
		return nil, err
	}
	result := new(sortedSet)
	query.each(s, func(e scored) bool {
		result.set(e.member, e.score)
		return true
	})
	r.countWork(result.size() * elementSteps)
	r.replace(r.Arg(0), result)
	return result.size(), nil
}

func countRanked(by order) func(*request) (any, error) {
	return func(r *request) (any, error) {
		findRanks, err := r.parseBounds(by, r.Arg(1), r.Arg(2))
		if err != nil {
			return nil, err
		}
		s, err := find[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		return findRanks(s).size(), nil
	}
}

func removeRanked(by order) func(*request) (any, error) {
	return func(r *request) (any, error) {
		findRanks, err := r.parseBounds(by, r.Arg(1), r.Arg(2))
		if err != nil {
			return nil, err
		}
		s, err := findForWrite[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		part := findRanks(s)
		r.countRemoved(part.size())
		for range part.size() {
			s.remove(s.at(part.from).member)
		}
		r.save(r.Arg(0), s)
		return part.size(), nil
	}
}
