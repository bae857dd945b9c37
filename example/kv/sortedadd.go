package main

import (
	"errors"
	"math"
)

var (
	errNXAndXX  = errors.New("ERR XX and NX options at the same time are not compatible")
	errAddOrder = errors.New("ERR GT, LT, and/or NX options at the same time are not compatible")
	errOnePair  = errors.New("ERR INCR option supports a single increment-element pair")
	errScore    = errors.New("resulting score is not a number (NaN)")
)

var sortedSetCommands = []command{
	write("zadd key [NX|XX] [GT|LT] [CH] [INCR] score member [score member...]", addScores),
	write("zincrby key increment member", incrementScore),
	write("zrem key member...", removeMembers[*sortedSet]),
	read("zscore key member", onKey(getScore)),
	read("zmscore key member...", onKey(getScores)),
	read("zcard key", onKey(sizeOf[*sortedSet])),
	read("zrank key member", rankOf(false)),
	read("zrevrank key member", rankOf(true)),
	read("zrandmember key [count] [WITHSCORES]", randomScored),
	read("zscan key cursor [MATCH pattern] [COUNT count]", scanScored),
}

// zaddOptions holds the options of ZADD.
type zaddOptions struct {
	ifNew, ifExists, ifHigher, ifLower, countChanges, increment bool

	keepsSign bool // preserve a score of -0
}

// parseZAddOptions parses the options of ZADD. next is the index of the first score.
func (r *request) parseZAddOptions() (a zaddOptions, next int, err error) {
	options := map[string]*bool{"nx": &a.ifNew, "xx": &a.ifExists, "gt": &a.ifHigher, "lt": &a.ifLower,
		"ch": &a.countChanges, "incr": &a.increment}
	for next = 1; next < r.Len(); next++ {
		option := options[keyword(r.Arg(next))]
		if option == nil {
			break
		}
		*option = true
	}
	pairs := r.Len() - next
	switch {
	case pairs == 0 || pairs%2 != 0:
		err = errSyntax
	case a.ifNew && a.ifExists:
		err = errNXAndXX
	case a.ifNew && (a.ifHigher || a.ifLower) || a.ifHigher && a.ifLower:
		err = errAddOrder
	case a.increment && pairs > 2:
		err = errOnePair
	}
	return a, next, err
}

func addScores(r *request) (any, error) {
	a, next, err := r.parseZAddOptions()
	if err != nil {
		return nil, err
	}
	a.keepsSign = r.inScript
	scores := make([]float64, 0, (r.Len()-next)/2)
	for i := next; i < r.Len(); i += 2 {
		score, ok := parseFloat(r.hexToDecimal(r.Arg(i)))
		if !ok {
			return nil, errNotFloat
		}
		scores = append(scores, score)
	}
	s, err := findForWrite[*sortedSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	before, changed := s.size(), 0
	var last any // the score of the last member, null if it was not set
	for i, score := range scores {
		isChanged, isAllowed := false, false
		if score, isChanged, isAllowed, err = a.apply(s, r.Arg(next+2*i+1), score); err != nil {
			return nil, err
		}
		changed += boolToInt(isChanged)
		if last = nil; isAllowed {
			last = score
		}
	}
	r.save(r.Arg(0), s)
	switch {
	case a.increment:
		return last, nil
	case a.countChanges:
		return changed, nil
	}
	return s.size() - before, nil
}

// apply sets or increments a member's score if the options allow it, and returns the new score.
func (a *zaddOptions) apply(s *sortedSet, member string, by float64) (score float64, isChanged, isAllowed bool, err error) {
	before, exists := s.scores.Get(member)
	if score = by; a.increment && (exists || !a.keepsSign) {
		score += before
	}
	switch {
	case exists && a.ifNew, !exists && a.ifExists:
		return score, false, false, nil
	case math.IsNaN(score):
		return score, false, false, errScore
	case exists && (a.ifHigher && score <= before || a.ifLower && score >= before):
		return score, false, false, nil
	case exists && score == before:
		return score, false, true, nil
	}
	if s.set(member, score); a.keepsSign && score == 0 && math.Signbit(score) && !s.isCompact() {
		s.setSigned(member, score)
	}
	return score, true, true, nil
}

func incrementScore(r *request) (any, error) {
	by, ok := parseFloat(r.hexToDecimal(r.Arg(1)))
	if !ok {
		return nil, errNotFloat
	}
	s, err := findForWrite[*sortedSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	a := zaddOptions{increment: true, keepsSign: r.inScript}
	score, _, _, err := a.apply(s, r.Arg(2), by)
	if err != nil {
		return nil, err
	}
	r.save(r.Arg(0), s)
	return score, nil
}

func (s *sortedSet) score(member string) any {
	if score, exists := s.scores.Get(member); exists {
		return score
	}
	return nil
}

func getScore(r *request, s *sortedSet) (any, error) {
	return s.score(r.Arg(1)), nil
}

func getScores(r *request, s *sortedSet) (any, error) {
	scores := make([]any, r.Len()-1)
	for i := range scores {
		scores[i] = s.score(r.Arg(i + 1))
	}
	return scores, nil
}

func rankOf(isReversed bool) func(*request) (any, error) {
	return onKey(func(r *request, s *sortedSet) (any, error) {
		member := r.Arg(1)
		score, exists := s.scores.Get(member)
		if !exists {
			return nil, nil
		}
		rank := s.rankOf(func(e scored) bool { return isLower(e, scored{score, member}) })
		if isReversed {
			return s.size() - 1 - rank, nil
		}
		return rank, nil
	})
}

func randomScored(r *request) (any, error) {
	p, err := r.parseSampleArgs("withscores")
	if err != nil {
		return nil, err
	}
	s, err := find[*sortedSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	return p.response(r, s.size(), func(all *arrayBuilder, i int) { all.addScored(s.at(i), p.withValues) })
}

// scanScored iterates in member order, so score updates do not affect the cursor.
func scanScored(r *request) (any, error) {
	return scanCollection(r, func(all *sortedSet, s *scan) scanSource {
		isCompact := r.inScript && all.isCompact()
		return scanSource{all.size(), all.stamp(), all.since, func(page *arrayBuilder, i int) {
			if member, score, _ := all.scores.GetAt(i); s.matches(member) {
				page.add(member)
				page.add(r.scoreText(score, isCompact))
			}
		}}
	})
}
