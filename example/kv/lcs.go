package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

//lint:file-ignore ST1005 the messages must match Redis

var (
	errNotStrings    = errors.New("The specified keys must contain string values")
	errLengthOrIndex = errors.New("If you want both the length and indexes, please just use IDX.")
	errLCSTooLong    = errors.New("the strings are too long for LCS: the product of their lengths is more than 67108864")
)

// lcsPairsMax limits the product of the two string lengths. The shorter string therefore has at most 8,192 bytes.
const lcsPairsMax = 1 << 26

type lcsOptions struct {
	length, indexes, withLengths bool
	minMatchLength               int64
}

func commonSubsequence(r *request) (any, error) {
	first, _, errA := r.getString(r.Arg(0))
	second, _, errB := r.getString(r.Arg(1))
	if errA != nil || errB != nil {
		return nil, errNotStrings
	}
	o, err := r.lcsOptions()
	if err != nil {
		return nil, err
	}
	if int64(first.size())*int64(second.size()) > lcsPairsMax {
		return nil, errLCSTooLong
	}
	var a, b string
	if first.size() > 0 && second.size() > 0 { // if one is empty, the other may be too large to copy
		a, b = first.String(), second.String()
	}
	runs := commonRuns(a, b)
	var common strings.Builder
	for _, m := range slices.Backward(runs) {
		common.WriteString(a[m.inA : m.inA+m.length])
	}
	switch {
	case o.length:
		return common.Len(), nil
	case o.indexes:
		return server.Map{"matches", o.matches(runs), "len", common.Len()}, nil
	}
	return common.String(), nil
}

func (r *request) lcsOptions() (o lcsOptions, err error) {
	for i := 2; i < r.Len(); i++ {
		switch option := keyword(r.Arg(i)); {
		case option == "len":
			o.length = true
		case option == "idx":
			o.indexes = true
		case option == "withmatchlen":
			o.withLengths = true
		case option == "minmatchlen" && i+1 < r.Len():
			i++
			var ok bool
			if o.minMatchLength, ok = parseInteger(r.Arg(i)); !ok {
				return o, errNotInteger
			}
		default:
			return o, errSyntax
		}
	}
	if o.length && o.indexes {
		return o, errLengthOrIndex
	}
	return o, nil
}

func (o lcsOptions) matches(runs []commonRun) []any {
	matches := []any{}
	for _, m := range runs {
		match := []any{[]any{m.inA, m.inA + m.length - 1}, []any{m.inB, m.inB + m.length - 1}}
		if o.withLengths {
			match = append(match, m.length)
		}
		if int64(m.length) >= o.minMatchLength {
			matches = append(matches, match)
		}
	}
	return matches
}

// commonRun is a part of the subsequence that is contiguous in both strings.
type commonRun struct{ inA, inB, length int }

// commonRuns returns a longest common subsequence, last run first. It breaks ties as Redis does.
func commonRuns(a, b string) (runs []commonRun) {
	// Keep one row of the dynamic programming table, plus one bit per cell for backtracking: whether to shorten a rather than b.
	row, shortensA := make([]uint16, len(b)), make([]byte, len(a)*len(b)/8+1)
	for i := range len(a) {
		var diagonal, previous uint16
		for j, above := range row {
			if a[i] == b[j] {
				previous = diagonal + 1
			} else if above > previous {
				previous = above
				putBit(shortensA, int64(i*len(b)+j), 1)
			}
			diagonal, row[j] = above, previous
		}
	}
	for i, j := len(a), len(b); i > 0 && j > 0; {
		length := 0
		for ; i > 0 && j > 0 && a[i-1] == b[j-1]; i, j = i-1, j-1 {
			length++
		}
		switch {
		case length > 0:
			runs = append(runs, commonRun{i, j, length})
		case bitAt(shortensA, int64((i-1)*len(b)+j-1)) == 1:
			i--
		default:
			j--
		}
	}
	return runs
}
