package main

import (
	"errors"
	"slices"
	"strings"
)

var (
	errNoKeys        = errors.New("numkeys should be greater than 0")
	errKeyCount      = errors.New("ERR Number of keys can't be greater than number of args")
	errNegativeLimit = errors.New("ERR LIMIT can't be negative")
)

var setAlgebraCommands = []command{
	read("sinter key...", combined(intersection)),
	read("sunion key...", combined(union)),
	read("sdiff key...", combined(difference)),
	read("sintercard numkeys key... [LIMIT limit]", countCommon),
	write("sinterstore destination key...", storeCombined(intersection)),
	write("sunionstore destination key...", storeCombined(union)),
	write("sdiffstore destination key...", storeCombined(difference)),
}

func (r *request) sets(from, to int) (sets []*memberSet, err error) {
	for i := from; i < to; i++ {
		s, err := find[*memberSet](r, r.Arg(i))
		if err != nil {
			return nil, err
		}
		sets = append(sets, s)
	}
	return sets, nil
}

func combined(combine func([]*memberSet) *memberSet) func(*request) (any, error) {
	return func(r *request) (any, error) {
		sets, err := r.sets(0, r.Len())
		if err != nil {
			return nil, err
		}
		return allMembers(r, combine(sets))
	}
}

func storeCombined(combine func([]*memberSet) *memberSet) func(*request) (any, error) {
	return func(r *request) (any, error) {
		sets, err := r.sets(1, r.Len())
		if err != nil {
			return nil, err
		}
		r.countCombining(operandsOf(sets))
		result := combine(sets)
		r.replace(r.Arg(0), result)
		return result.size(), nil
	}
}

// eachCommon calls f for each member of the intersection, until f returns false.
func eachCommon(sets []*memberSet, f func(member string) bool) {
	smallest := slices.MinFunc(sets, func(a, b *memberSet) int { return a.size() - b.size() })
	smallest.members.Scan(func(member string) bool {
		isMissing := slices.ContainsFunc(sets, func(s *memberSet) bool { return !s.members.Contains(member) })
		return isMissing || f(member)
	})
}

func intersection(sets []*memberSet) *memberSet {
	result := new(memberSet)
	eachCommon(sets, result.add)
	return result
}

// union inserts all members instead of cloning a set, because btree's Copy mutates the original and reads may run concurrently.
func union(sets []*memberSet) *memberSet {
	result := new(memberSet)
	for _, s := range sets {
		s.members.Scan(func(member string) bool {
			result.members.Insert(member)
			return true
		})
	}
	return result
}

func difference(sets []*memberSet) *memberSet {
	result := new(memberSet)
	eachRemaining(operandsOf(sets), result.members.Insert)
	return result
}

func operandsOf(sets []*memberSet) []operand {
	operands := make([]operand, len(sets))
	for i, s := range sets {
		operands[i].set = s
	}
	return operands
}

func countCommon(r *request) (any, error) {
	keys, err := r.keyCount(0)
	if err != nil {
		return nil, err
	}
	limit, err := r.limit(1 + keys)
	if err != nil {
		return nil, err
	}
	sets, err := r.sets(1, 1+keys)
	if err != nil {
		return nil, err
	}
	count := int64(0)
	eachCommon(sets, func(string) bool {
		count++
		return count != limit
	})
	return count, nil
}

// keyCount parses argument i as numkeys.
func (r *request) keyCount(i int) (int, error) {
	keys, ok := parseInteger(r.Arg(i))
	if !ok || keys <= 0 {
		return 0, errNoKeys
	}
	if keys > int64(r.Len()-i-1) {
		return 0, errKeyCount
	}
	return int(keys), nil
}

// limit parses an optional LIMIT at argument i. 0 means unlimited.
func (r *request) limit(i int) (limit int64, err error) {
	for ; i < r.Len(); i += 2 {
		if !strings.EqualFold(r.Arg(i), "limit") || i+1 == r.Len() {
			return 0, errSyntax
		}
		var ok bool
		if limit, ok = parseInteger(r.Arg(i + 1)); !ok || limit < 0 {
			return 0, errNegativeLimit
		}
	}
	return limit, nil
}
