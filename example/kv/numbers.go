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

// Maximum input lengths of parseInteger and parseLongDouble.
const (
	integerBytesMax    = len("-9223372036854775808")
	longDoubleBytesMax = 5 * 1024
)

// parseInteger accepts only the canonical form of an integer. Like Redis, it rejects "+1", "01" and " 1".
func parseInteger(s string) (int64, bool) {
	if len(s) > integerBytesMax { // strconv would copy s into its error
		return 0, false
	}
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == s
}

// magnitude returns the absolute value of n, saturating at math.MaxInt64.
func magnitude(n int64) int64 {
	if n == math.MinInt64 {
		return math.MaxInt64
	}
	return max(n, -n)
}

// parseIndexes parses arguments i and i+1 as integers.
func (r *request) parseIndexes(i int) (first, last int64, err error) {
	first, firstOK := parseInteger(r.Arg(i))
	last, lastOK := parseInteger(r.Arg(i + 1))
	if !firstOK || !lastOK {
		return 0, 0, errNotInteger
	}
	return first, last, nil
}

// clampRange converts inclusive indexes, where negative ones count from the end, into the range [from, to) of size
// elements.
func clampRange(first, last int64, size int) (from, to int) {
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

// parseFloat parses a decimal float64. It accepts infinities, but rejects NaN and overflow.
func parseFloat(s string) (float64, bool) {
	f, err := strconv.ParseFloat(s, 64)
	isDecimal := !strings.ContainsAny(s, "xX_")
	if err != nil && math.IsInf(f, 0) || !isDecimal {
		return 0, false
	}
	return f, err == nil && !math.IsNaN(f)
}

// hexToDecimal converts a script's hexadecimal float argument, which Redis accepts, to decimal. Other strings are returned unchanged.
// Outside scripts, hexadecimal stays invalid because release 5b328008 rejects it when applying the same log entry.
func (r *request) hexToDecimal(s string) string {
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

// cutAtNUL truncates a script's argument at the first NUL byte, as Redis does for score bounds and SORT weights.
func (r *request) cutAtNUL(s string) string {
	if r.inScript {
		s, _, _ = strings.Cut(s, "\x00")
	}
	return s
}

const whiteSpace = " \t\n\v\f\r"

// longDoubleBits is the mantissa size for INCRBYFLOAT and HINCRBYFLOAT. It matches the x86 long double that Redis uses, so 0.1 +
// 0.2 is 0.3.
const longDoubleBits = 64

// addFloats adds two decimal strings and formats the sum with at most 17 fractional digits.
func addFloats(a, b string) (string, error) {
	x, isNumber := parseLongDouble(a)
	if !isNumber {
		return "", errNotFloat
	}
	y, isNumber := parseLongDouble(b)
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

// longDoubleExponentMax bounds the cost of an addition. Redis accepts numbers up to about 1e4932.
const longDoubleExponentMax = 4932

func parseLongDouble(s string) (*big.Float, bool) {
	if len(s) > longDoubleBytesMax || strings.ContainsAny(s, "xXpP_") {
		return nil, false
	}
	if _, exponent, ok := strings.Cut(strings.ToLower(s), "e"); ok {
		if n, err := strconv.Atoi(exponent); err != nil || n > longDoubleExponentMax || n < -longDoubleExponentMax {
			return nil, false
		}
	}
	f, _, err := big.ParseFloat(s, 10, longDoubleBits, big.ToNearestEven)
	return f, err == nil
}
