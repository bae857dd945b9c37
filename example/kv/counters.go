package main

import (
	"errors"
	"math"
	"strconv"
)

var (
	errOverflow          = errors.New("increment or decrement would overflow")
	errDecrementOverflow = errors.New("decrement would overflow")
)

var counterCommands = []command{
	write("incr key", func(r *request) (any, error) { return r.incrementBy(1) }),
	write("decr key", func(r *request) (any, error) { return r.incrementBy(-1) }),
	write("incrby key increment", increment),
	write("decrby key decrement", decrement),
	write("incrbyfloat key increment", incrementFloat),
}

func (r *request) incrementBy(by int64) (any, error) {
	text, exists, err := r.getShortString(r.Arg(0), integerBytesMax)
	if err != nil {
		return nil, err
	}
	n, err := addInteger(text, exists, by, errNotInteger)
	if err != nil {
		return nil, err
	}
	r.set(r.Arg(0), strconv.FormatInt(n, 10))
	return n, nil
}

// addInteger returns the integer in text plus by. A missing value counts as 0.
func addInteger(text string, exists bool, by int64, errNoNumber error) (int64, error) {
	n := int64(0)
	if exists {
		var isInteger bool
		if n, isInteger = parseInteger(text); !isInteger {
			return 0, errNoNumber
		}
	}
	if by > 0 && n > math.MaxInt64-by || by < 0 && n < math.MinInt64-by {
		return 0, errOverflow
	}
	return n + by, nil
}

func increment(r *request) (any, error) {
	by, ok := parseInteger(r.Arg(1))
	if !ok {
		return nil, errNotInteger
	}
	return r.incrementBy(by)
}

func decrement(r *request) (any, error) {
	by, ok := parseInteger(r.Arg(1))
	if !ok {
		return nil, errNotInteger
	}
	if by == math.MinInt64 {
		return nil, errDecrementOverflow
	}
	return r.incrementBy(-by)
}

func incrementFloat(r *request) (any, error) {
	text, exists, err := r.getShortString(r.Arg(0), longDoubleBytesMax)
	if err != nil {
		return nil, err
	}
	if !exists {
		text = "0"
	}
	sum, err := addFloats(r.hexToDecimal(text), r.hexToDecimal(r.Arg(1)))
	if err != nil {
		return nil, err
	}
	r.set(r.Arg(0), sum)
	return sum, nil
}
