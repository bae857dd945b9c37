package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

var errWeight = errors.New("weight value is not a float")

var sortedAlgebraCommands = []command{
	read("zunion numkeys key... [WEIGHTS weight...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]", combinedScores(unionOf)),
	read("zinter numkeys key... [WEIGHTS weight...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]", combinedScores(intersectionOf)),
	read("zdiff numkeys key... [WITHSCORES]", combinedScores(differenceOf)),
	read("zintercard numkeys key... [LIMIT limit]", countCommonScored),
	write("zunionstore destination numkeys key... [WEIGHTS weight...] [AGGREGATE SUM|MIN|MAX]", storeScores(unionOf)),
	write("zinterstore destination numkeys key... [WEIGHTS weight...] [AGGREGATE SUM|MIN|MAX]", storeScores(intersectionOf)),
	write("zdiffstore destination numkeys key...", storeScores(differenceOf)),
}

// operand is a weighted input of a set operation: a sorted set, or a plain set whose members all have score 1.
type operand struct {
	sorted *sortedSet
	set    *memberSet // nil for a sorted set
	weight float64
}

func (o *operand) size() int {
	if o.set != nil {
		return o.set.size()
	}
	return o.sorted.size()
}

// score returns the weighted score of a member. It is NaN if one factor is infinite and the other is 0.
func (o *operand) score(member string) (float64, bool) {
	score, exists := 1.0, false
	if o.set != nil {
		exists = o.set.members.Contains(member)
	} else {
		score, exists = o.sorted.scores.Get(member)
	}
	return float64(score * o.weight), exists // the conversion forces rounding: some CPUs would fuse this with a later addition
}

func (o *operand) each(f func(member string) bool) {
	if o.set != nil {
		o.set.members.Scan(f)
		return
	}
	o.sorted.scores.Scan(func(member string, _ float64) bool { return f(member) })
}

// orZero replaces NaN, such as the sum of both infinities, by 0.
func orZero(score float64) float64 {
	if math.IsNaN(score) {
		return 0
	}
	return score
}

// combination holds the arguments of ZUNION, ZINTER, ZDIFF and their variants.
type combination struct {
	operands   []operand
	aggregate  func(a, b float64) float64
	withScores bool
	keepsSign  bool // preserve a score of -0
}

// aggregates maps AGGREGATE modes to their functions. NaN never replaces a minimum or maximum.
var aggregates = map[string]func(a, b float64) float64{
	"sum": func(a, b float64) float64 { return orZero(a + b) },
	"min": func(a, b float64) float64 {
		if b < a {
			return b
		}
		return a
	},
	"max": func(a, b float64) float64 {
		if b > a {
			return b
		}
		return a
	},
}

// operands parses numkeys at argument i and looks up the keys that follow.
func (r *request) operands(i int) (all []operand, next int, err error) {
	keys, ok := parseInteger(r.Arg(i))
	switch {
	case !ok:
		return nil, 0, errNotInteger
	case keys < 1:
		return nil, 0, fmt.Errorf("at least 1 input key is needed for '%s' command", r.Name())
	case keys > int64(r.Len()-i-1):
		return nil, 0, errSyntax
	}
	next = i + 1 + int(keys)
	for i++; i < next; i++ {
		o := operand{weight: 1}
		if o.set, err = find[*memberSet](r, r.Arg(i)); err != nil {
			o.set = nil
			o.sorted, err = find[*sortedSet](r, r.Arg(i))
		}
		if err != nil {
			return nil, 0, err
		}
		all = append(all, o)
	}
	return all, next, nil
}

// parseCombination parses the arguments of ZUNION and similar commands, starting with numkeys at index i.
func (r *request) parseCombination(i int) (c combination, err error) {
	c.aggregate = aggregates["sum"]
	if c.operands, i, err = r.operands(i); err != nil {
		return c, err
	}
	isDifference := strings.HasPrefix(r.Name(), "zdiff")
	for ; i < r.Len(); i++ {
		switch option := keyword(r.Arg(i)); {
		case option == "weights" && !isDifference && i+len(c.operands) < r.Len():
			for j := range c.operands {
				i++
				weight, ok := parseFloat(r.hexToDecimal(r.Arg(i)))
				if !ok {
					return c, errWeight
				}
				c.operands[j].weight = weight
			}
		case option == "aggregate" && !isDifference && i+1 < r.Len():
			i++
			if c.aggregate = aggregates[keyword(r.Arg(i))]; c.aggregate == nil {
				return c, errSyntax
			}
		case option == "withscores" && !strings.HasSuffix(r.Name(), "store"):
			c.withScores = true
		default:
			return c, errSyntax
		}
	}
	if r.inScript && !isDifference { // Redis's order, which affects rounding; direct calls must match release 5b328008
		c.sortBySize()
	}
	return c, nil
}

func (c *combination) sortBySize() {
	slices.SortStableFunc(c.operands, func(a, b operand) int { return a.size() - b.size() })
}

func (c *combination) set(result *sortedSet, member string, score float64) {
	if c.keepsSign {
		result.setSigned(member, score)
	} else {
		result.set(member, score)
	}
}

func unionOf(c *combination) *sortedSet {
	result := new(sortedSet)
	for i := range c.operands {
		o := &c.operands[i]
		o.each(func(member string) bool {
			score, _ := o.score(member)
			score = orZero(score)
			if before, exists := result.scores.Get(member); exists {
				score = c.aggregate(before, score)
			}
			c.set(result, member, score)
			return true
		})
	}
	return result
}

// eachCommon calls f for each member of the intersection, until f returns false. It iterates over the smallest operand.
func (c *combination) eachCommon(f func(member string, score float64) bool) {
	c.sortBySize()
	c.operands[0].each(func(member string) bool {
		total, _ := c.operands[0].score(member)
		total = orZero(total)
		for i := range c.operands[1:] {
			score, exists := c.operands[1+i].score(member)
			if !exists {
				return true
			}
			total = c.aggregate(total, score)
		}
		return f(member, total)
	})
}

func intersectionOf(c *combination) *sortedSet {
	result := new(sortedSet)
	c.eachCommon(func(member string, score float64) bool {
		c.set(result, member, score)
		return true
	})
	return result
}

// eachRemaining calls f for each member that occurs only in the first operand. Each pairwise comparison scans the smaller operand,
// so the number of lookups is at most the sum of the sizes.
func eachRemaining(operands []operand, f func(member string)) {
	first, excluded := &operands[0], map[string]bool{}
	for i := 1; i < len(operands) && len(excluded) < first.size(); i++ {
		smaller, larger := first, &operands[i]
		if larger.size() < smaller.size() {
			smaller, larger = larger, smaller
		}
		smaller.each(func(member string) bool {
			if _, exists := larger.score(member); exists {
				excluded[member] = true
			}
			return true
		})
	}
	first.each(func(member string) bool {
		if !excluded[member] {
			f(member)
		}
		return true
	})
}

func differenceOf(c *combination) *sortedSet {
	result := new(sortedSet)
	eachRemaining(c.operands, func(member string) {
		score, _ := c.operands[0].score(member)
		result.set(member, score)
	})
	return result
}

func combinedScores(combine func(*combination) *sortedSet) func(*request) (any, error) {
	return func(r *request) (any, error) {
		c, err := r.parseCombination(0)
		if err != nil {
			return nil, err
		}
		c.keepsSign = r.inScript
		result := combine(&c)
		var all arrayBuilder
		result.each(ranks{0, result.size()}, false, func(e scored) bool { return all.addScored(e, c.withScores) })
		if c.withScores {
			return all.asPairs()
		}
		return all.result()
	}
}

func storeScores(combine func(*combination) *sortedSet) func(*request) (any, error) {
	return func(r *request) (any, error) {
		c, err := r.parseCombination(1)
		if err != nil {
			return nil, err
		}
		r.countCombining(c.operands)
		result := combine(&c)
		r.replace(r.Arg(0), result)
		return result.size(), nil
	}
}

func countCommonScored(r *request) (any, error) {
	operands, next, err := r.operands(0)
	if err != nil {
		return nil, err
	}
	limit, err := r.limit(next)
	if err != nil {
		return nil, err
	}
	count := int64(0)
	c := combination{operands: operands, aggregate: aggregates["sum"]}
	c.eachCommon(func(string, float64) bool {
		count++
		return count != limit
	})
	return count, nil
}
