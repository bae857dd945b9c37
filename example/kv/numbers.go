package main

import (
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
)

var (
	errNotInteger = errors.New("value is not an integer or out of range")
	errNotFloat   = errors.New("value is not a valid float")
	errInfinite   = errors.New("increment would produce NaN or Infinity")
)

// The longest texts that parseInteger and parseLong accept.
const (
	integerBytesMax = len("-9223372036854775808")
	longBytesMax    = 5 * 1024
)

// parseInteger accepts only the canonical form of an integer: like Redis it refuses "+1", "01" and " 1".
func parseInteger(s string) (int64, bool) {
	if len(s) > integerBytesMax { // the error would have a copy of it
		return 0, false
	}
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == s
}

// magnitude returns a number without its sign.
func magnitude(n int64) int64 {
	if n == math.MinInt64 {
		return math.MaxInt64
	}
	return max(n, -n)
}

// indexes returns two arguments that name a part of a value.
func (r *request) indexes(i int) (first, last int64, err error) {
	first, isFirst := parseInteger(r.Arg(i))
	last, isLast := parseInteger(r.Arg(i + 1))
	if !isFirst || !isLast {
		return 0, 0, errNotInteger
	}
	return first, last, nil
}

// between converts inclusive indexes, where negative ones count from the end, into the range [from, to) of size
// elements.
func between(first, last int64, size int) (from, to int) {
	n := int64(size)
	if first < 0 {
		first = max(0, first+n)
	}
	if last < 0 {
		last += n
	}
	last = min(last, n-1)
	if first > last {
		return 0, 0
	}
	return int(first), int(last) + 1
}

// parseFloat takes finite and infinite numbers of 64 bits in decimal.
func parseFloat(s string) (float64, bool) {
	f, err := strconv.ParseFloat(s, 64)
	isDecimal := !strings.ContainsAny(s, "xX_")
	if err != nil && math.IsInf(f, 0) || !isDecimal {
		return 0, false
	}
	return f, err == nil && !math.IsNaN(f)
}

// decimal rewrites a hexadecimal number of a script, which Redis takes wherever it takes a float. It returns any other text as it is.
// That of a client is refused, because the release 5b328008 refuses it in the same entry of the log.
func (r *request) decimal(s string) string {
	if !r.inScript || len(s) > 64 || !strings.ContainsAny(s, "xX") || strings.Contains(s, "_") {
		return s
	}
	for _, exponent := range []string{"", "p0"} {
		if f, err := strconv.ParseFloat(s+exponent, 64); err == nil {
			return strconv.FormatFloat(f, 'g', 21, 64)
		}
	}
	return s
}

// terminated cuts a number of a script at a zero byte, where Redis stops reading bounds of scores and weights of SORT.
func (r *request) terminated(s string) string {
	if r.inScript {
		s, _, _ = strings.Cut(s, "\x00")
	}
	return s
}

const whiteSpace = " \t\n\v\f\r"

// longBits is the precision in which INCRBYFLOAT and HINCRBYFLOAT add, like Redis on most machines: so 0.1 + 0.2 is
// 0.3.
const longBits = 64

// addFloats adds two numbers in decimal and prints the sum with at most 17 digits after the point.
func addFloats(a, b string) (string, error) {
	x, isNumber := parseLong(a)
	if !isNumber {
		return "", errNotFloat
	}
	y, isNumber := parseLong(b)
	if !isNumber {
		return "", errNotFloat
	}
	if x.IsInf() || y.IsInf() {
		return "", errInfinite
	}
	sum := x.Add(x, y).Text('f', 17)
	sum = strings.TrimRight(strings.TrimRight(sum, "0"), ".")
	if sum == "-0" || sum == "" {
		return "0", nil
	}
	return sum, nil
}

// longExponentMax bounds what a sum costs: 1e4932 is the largest number that Redis takes.
const longExponentMax = 4932

func parseLong(s string) (*big.Float, bool) {
	if len(s) > longBytesMax || strings.ContainsAny(s, "xXpP_") {
		return nil, false
	}
	if _, exponent, ok := strings.Cut(strings.ToLower(s), "e"); ok {
		if n, err := strconv.Atoi(exponent); err != nil || n > longExponentMax || n < -longExponentMax {
			return nil, false
		}
	}
	f, _, err := big.ParseFloat(s, 10, longBits, big.ToNearestEven)
	return f, err == nil
}
