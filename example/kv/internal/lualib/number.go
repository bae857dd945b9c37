package lualib

import (
	"math"
	"strconv"
	"strings"
)

// numberSteps is the cost of formatting or parsing a number.
const numberSteps = 8

// notANumber returns the canonical NaN with the sign of x. Scripts can observe NaN bit patterns, which differ between CPUs, so
// library functions never return a hardware-generated NaN.
func notANumber(x float64) float64 { return math.Copysign(math.Float64frombits(0x7FF8<<48), x) }

const spaces = " \t\n\v\f\r"

// FormatNumber formats a number as Lua does, with 14 significant digits.
func FormatNumber(x float64) string { return FormatFloat(x, 14) }

// FormatFloat formats a number like C's %g with the given precision.
func FormatFloat(x float64, precision int) string {
	switch {
	case math.IsNaN(x) && math.Signbit(x):
		return "-nan"
	case math.IsNaN(x):
		return "nan"
	case math.IsInf(x, 1):
		return "inf"
	case math.IsInf(x, -1):
		return "-inf"
	}
	if n := Truncate(x); precision >= 14 && float64(n) == x && n != 0 && -1e14 < n && n < 1e14 {
		return strconv.FormatInt(n, 10)
	}
	return strconv.FormatFloat(x, 'g', precision, 64)
}

// ParseNumber parses a number like Lua's tonumber: decimal, hexadecimal, inf or nan, with optional surrounding whitespace.
func ParseNumber(s string) (float64, bool) {
	s, _, _ = strings.Cut(s, "\x00")
	s = strings.Trim(s, spaces)
	x, size := leadingNumber(s)
	return x, size > 0 && size == len(s)
}

// ParseSteps returns the cost of ParseNumber. Long numbers and those with an exponent can take strconv's slow path.
func ParseSteps(s string) int64 {
	if len(s) > 19 || strings.ContainsAny(s, "eE") {
		return 1000 + int64(len(s))
	}
	return numberSteps
}

// leadingNumber parses the longest numeric prefix of s. size is its length, or 0 if there is none.
func leadingNumber(s string) (x float64, size int) {
	start := skipOne(s, 0, "+-")
	rest := s[start:]
	switch {
	case hasPrefixFold(rest, "infinity"):
		size = start + len("infinity")
	case hasPrefixFold(rest, "inf"):
		size = start + len("inf")
	case hasPrefixFold(rest, "nan"):
		size = start + len("nan")
		if open := skipOne(s, size, "("); open > size {
			if end := skipAll(s, open, &wordBytes); skipOne(s, end, ")") > end {
				size = end + 1
			}
		}
		if s[0] == '-' {
			return notANumber(-1), size
		}
		return notANumber(1), size
	case hasPrefixFold(rest, "0x") && skipMantissa(s, start+2, &hexDigits) > start+2:
		end := skipMantissa(s, start+2, &hexDigits)
		if size = skipExponent(s, end, "pP"); size == end {
			s = s[:end] + "p0"
			x, _ = strconv.ParseFloat(s, 64)
			return x, size
		}
	default:
		end := skipMantissa(s, start, &digits)
		if end == start {
			return 0, 0
		}
		size = skipExponent(s, end, "eE")
	}
	x, _ = strconv.ParseFloat(s[:size], 64) // overflow yields infinity
	return x, size
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

func skipOne(s string, at int, set string) int {
	if at < len(s) && strings.IndexByte(set, s[at]) >= 0 {
		return at + 1
	}
	return at
}

func skipAll(s string, at int, set *byteSet) int {
	for at < len(s) && set.has(s[at]) {
		at++
	}
	return at
}

func skipMantissa(s string, at int, set *byteSet) int {
	point := skipAll(s, at, set)
	fraction := skipOne(s, point, ".")
	if end := skipAll(s, fraction, set); point > at || end > fraction {
		return end
	}
	return at
}

func skipExponent(s string, at int, marks string) int {
	if sign := skipOne(s, at, marks); sign > at {
		first := skipOne(s, sign, "+-")
		if end := skipAll(s, first, &digits); end > first {
			return end
		}
	}
	return at
}

// Truncate converts x as amd64 does: out-of-range values become math.MinInt64. In Go that case is implementation-defined.
func Truncate(x float64) int64 {
	if x >= -(1<<63) && x < 1<<63 {
		return int64(x)
	}
	return math.MinInt64
}

// unsigned converts a number as C's cast to unsigned long does on amd64.
func unsigned(x float64) uint64 {
	if x >= 1<<63 {
		return uint64(Truncate(x-(1<<63))) ^ 1<<63
	}
	return uint64(Truncate(x))
}

func fromDoubleBits(n uint64) float64 {
	x := math.Float64frombits(n)
	if math.IsNaN(x) {
		return notANumber(x)
	}
	return x
}

func fromSingleBits(n uint64) float64 {
	x := float64(math.Float32frombits(uint32(n)))
	if math.IsNaN(x) {
		return notANumber(float64(int32(n)))
	}
	return x
}

func singleBits(x float64) uint64 {
	switch {
	case math.IsNaN(x):
		return math.Float64bits(x)>>63<<31 | 0x7FC<<20
	case math.Abs(x) >= 0x1.ffffffp127: // overflow in the conversion is implementation-defined in Go
		x = math.Copysign(math.Inf(1), x)
	}
	return uint64(math.Float32bits(float32(x)))
}

// addInteger appends n as an integer of size bytes, truncated or zero-extended.
func (b *buffer) addInteger(n uint64, size int, bigEndian bool) {
	for i := range size {
		if bigEndian {
			i = size - 1 - i
		}
		b.addByte(byte(n >> (8 * i)))
	}
}

// readInteger decodes s as a binary integer and returns its low 64 bits.
func readInteger(s string, bigEndian bool) (n uint64) {
	for i := range len(s) {
		if !bigEndian {
			i = len(s) - 1 - i
		}
		n = n<<8 | uint64(s[i])
	}
	return n
}

// signed sign-extends an integer of size bytes. Above 8 bytes the position of the sign bit wraps around, as in Redis.
func signed(n uint64, size int) int64 {
	if high := uint64(math.MaxUint64) << ((8*size - 1) & 63); n&high != 0 {
		n |= high
	}
	return int64(n)
}
