package lualib

import (
	"math"
	"strconv"
	"strings"
)

// A directive is one printf-style conversion in string.format.
type directive struct {
	flags     string
	width     int
	precision int // -1 if unspecified
	verb      byte
}

var flagBytes = byteRanges("--++  ##00")

func stringFormat(c call) int {
	format, b := c.text(1), buffer{call: c}
	for n := 1; ; {
		plain, rest, found := strings.Cut(format, "%")
		if b.add(plain); !found {
			return b.finish()
		}
		if format, found = strings.CutPrefix(rest, "%"); found {
			b.addByte('%')
			continue
		}
		if n++; n > c.L.GetTop() {
			c.badArgument(n, "no value")
		}
		var d directive
		d, format = c.parseDirective(rest)
		b.addFormatted(d, n)
	}
}

func (c call) parseDirective(s string) (d directive, rest string) {
	at := skipAll(s[:min(len(s), 6)], 0, &flagBytes)
	if at > 5 {
		c.fail("invalid format (repeated flags)")
	}
	twoDigits := func() (n int) {
		for end := at + 2; at < end && digits.has(byteAt(s, at)); at++ {
			n = 10*n + int(s[at]-'0')
		}
		return n
	}
	d.flags, d.precision = s[:at], -1
	if d.width = twoDigits(); byteAt(s, at) == '.' {
		at++
		d.precision = twoDigits()
	}
	if d.verb = byteAt(s, at); digits.has(d.verb) {
		c.fail("invalid format (width or precision too long)")
	}
	return d, s[min(at+1, len(s)):]
}

// addFormatted formats argument n. Lua uses C strings here, so most results are truncated at a NUL byte.
func (b *buffer) addFormatted(d directive, n int) {
	b.spend(numberSteps, 0)
	switch d.verb {
	case 'c':
		code := Truncate(b.number(n))
		if code != int64(int32(code)) {
			code = 0
		}
		b.add(b.cutAtNUL(d.pad("", string([]byte{byte(code)}), false)))
	case 'd', 'i', 'o', 'u', 'x', 'X':
		b.add(d.integer(b.number(n)))
	case 'e', 'E', 'f', 'g', 'G':
		x := b.number(n)
		_, exponent := math.Frexp(x)
		b.spend(int64(4*max(d.precision, 0)+2*max(exponent, -exponent)), 0)
		b.add(d.float(x))
	case 'q':
		b.addQuoted(b.text(n))
	case 's':
		s := b.text(n)
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		if len(s) < 100 {
			s = d.pad("", b.cutAtNUL(s), false)
		}
		b.add(s)
	default:
		b.fail("invalid option '%%%s' to 'format'", b.cutAtNUL(string([]byte{d.verb})))
	}
}

func (b *buffer) addQuoted(s string) {
	b.addByte('"')
	for i := range len(s) {
		switch s[i] {
		case '\r':
			b.add(`\r`)
		case 0:
			b.add(`\000`)
		case '"', '\\', '\n':
			b.addByte('\\')
			fallthrough
		default:
			b.addByte(s[i])
		}
	}
	b.addByte('"')
}

func (d directive) flag(c byte) bool { return strings.IndexByte(d.flags, c) >= 0 }

func (d directive) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.flag('+'):
		return "+"
	case d.flag(' '):
		return " "
	}
	return ""
}

func (d directive) pad(prefix, body string, mayUseZeros bool) string {
	if d.verb == 'X' || d.verb == 'E' || d.verb == 'G' {
		prefix, body = strings.ToUpper(prefix), strings.ToUpper(body)
	}
	missing := max(d.width-len(prefix)-len(body), 0)
	switch {
	case d.flag('-'):
		return prefix + body + strings.Repeat(" ", missing)
	case d.flag('0') && mayUseZeros:
		return prefix + strings.Repeat("0", missing) + body
	}
	return strings.Repeat(" ", missing) + prefix + body
}

func (d directive) integer(x float64) string {
	n, base, prefix := unsigned(x), 10, ""
	switch d.verb {
	case 'd', 'i':
		integer := Truncate(x)
		n, prefix = uint64(max(integer, -integer)), d.sign(integer < 0)
	case 'o':
		base = 8
	case 'x', 'X':
		if base = 16; d.flag('#') && n != 0 {
			prefix = "0x"
		}
	}
	body := strconv.FormatUint(n, base)
	if n == 0 && d.precision == 0 {
		body = ""
	}
	body = strings.Repeat("0", max(d.precision-len(body), 0)) + body
	if base == 8 && d.flag('#') && !strings.HasPrefix(body, "0") {
		body = "0" + body
	}
	return d.pad(prefix, body, d.precision < 0)
}

func (d directive) float(x float64) string {
	sign := d.sign(math.Signbit(x))
	if x = math.Abs(x); math.IsNaN(x) || math.IsInf(x, 0) {
		return d.pad(sign, FormatNumber(x), false)
	}
	verb, precision := lower(d.verb), d.precision
	if precision < 0 {
		precision = 6
	}
	if verb == 'g' && d.flag('#') { // %#g keeps trailing zeros
		verb, precision = 'e', max(precision, 1)-1
		_, after, _ := strings.Cut(strconv.FormatFloat(x, 'e', precision, 64), "e")
		if exponent, _ := strconv.Atoi(after); -4 <= exponent && exponent <= precision {
			verb, precision = 'f', precision-exponent
		}
	}
	body := strconv.FormatFloat(x, verb, precision, 64)
	if d.flag('#') && precision == 0 {
		end := skipAll(body, 0, &digits)
		body = body[:end] + "." + body[end:]
	}
	return d.pad(sign, body, true)
}
