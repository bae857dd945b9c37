package main

import (
	"errors"
	"math"
	"strings"
)

var (
	errCountRange  = errors.New("value is out of range")
	errLowestCount = errors.New("value is out of range, value must between -9223372036854775807 and 9223372036854775807")
)

// sampleArgs holds the arguments of SRANDMEMBER, HRANDFIELD or ZRANDMEMBER. A positive count selects distinct elements; a negative count
// allows repeats.
type sampleArgs struct {
	count      int64
	isScalar   bool
	withValues bool // WITHVALUES or WITHSCORES was given
}

// parseSampleArgs parses the arguments after the key. option is the keyword allowed after the count, if any.
func (r *request) parseSampleArgs(option string) (p sampleArgs, err error) {
	if r.Len() == 1 {
		return sampleArgs{count: 1, isScalar: true}, nil
	}
	if option == "" && r.Len() > 2 {
		return p, errSyntax
	}
	count, ok := parseInteger(r.Arg(1))
	if !ok {
		return p, errNotInteger
	}
	if count == math.MinInt64 {
		return p, errLowestCount
	}
	if r.Len() > 3 || r.Len() == 3 && !strings.EqualFold(r.Arg(2), option) {
		return p, errSyntax
	}
	if r.Len() == 3 && magnitude(count) > math.MaxInt64/2 {
		return p, errCountRange
	}
	return sampleArgs{count: count, withValues: r.Len() == 3}, nil
}

// response returns random elements of a collection of the given size. add appends element i to the response.
func (p sampleArgs) response(r *request, size int, add func(all *arrayBuilder, i int)) (any, error) {
	if p.count < -responseItemsMax && size > 0 {
		return nil, errResponseTooLarge
	}
	var all arrayBuilder
	if p.count >= 0 {
		for _, i := range r.sample(size, p.count) {
			if add(&all, i); !all.fits() {
				break
			}
		}
	}
	for ; p.count < 0 && size > 0 && all.fits(); p.count++ {
		add(&all, r.randIntN(size))
	}
	if p.withValues {
		return all.asPairs()
	}
	if !p.isScalar {
		return all.result()
	}
	if len(all.items) == 0 {
		return nil, nil
	}
	return all.items[0], nil
}

// sample returns min(count, size) distinct random integers in [0, size).
func (r *request) sample(size int, count int64) []int {
	all := make([]int, 0, min(int64(size), count))
	if int64(size) <= count {
		for i := range size {
			all = append(all, i)
		}
		return all
	}
	taken := map[int]bool{}
	for last := size - int(count); last < size; last++ { // Floyd's algorithm
		i := r.randIntN(last + 1)
		if taken[i] {
			i = last
		}
		taken[i] = true
		all = append(all, i)
	}
	return all
}

// optionalCount parses the count of LPOP, SPOP, ZPOPMIN and similar commands, which defaults to 1.
func (r *request) optionalCount() (int64, error) {
	switch r.Len() {
	case 1:
		return 1, nil
	case 2:
		count, ok := parseInteger(r.Arg(1))
		if !ok || count < 0 {
			return 0, errNotPositive
		}
		return count, nil
	}
	return 0, errSyntax
}
