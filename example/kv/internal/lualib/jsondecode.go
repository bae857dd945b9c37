package lualib

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

var (
	jsonSpaces   = byteRanges("\t\n\r\r  ")
	jsonUnquoted = byteRanges("\x01!#[]\xff")
)

// A token is a JSON token. kind is its name in error messages or, for invalid input, a description of the problem.
type token struct {
	kind  string
	at    int
	value lua.LValue // set for strings, numbers, booleans and null
}

const (
	objectBegin = "T_OBJ_BEGIN"
	objectEnd   = "T_OBJ_END"
	arrayBegin  = "T_ARR_BEGIN"
	arrayEnd    = "T_ARR_END"
	colon       = "T_COLON"
	comma       = "T_COMMA"
	stringToken = "T_STRING"
	endOfText   = "T_END"
)

var punctuation = [256]string{'{': objectBegin, '}': objectEnd, '[': arrayBegin, ']': arrayEnd, ':': colon, ',': comma, 0: endOfText}

type jsonDecoder struct {
	call
	*jsonSettings
	source string
	at     int
}

func jsonDecode(c call, s *jsonSettings) int {
	c.needOneArgument()
	d := jsonDecoder{call: c, jsonSettings: s, source: c.text(1)}
	if len(d.source) >= 2 && (d.source[0] == 0 || d.source[1] == 0) {
		c.fail("JSON parser does not support UTF-16 or UTF-32")
	}
	c.spend(int64(len(d.source)/8), 0)
	v := d.decode(d.next(), 1)
	d.expect(d.next(), endOfText, "the end")
	return c.push(v)
}

func (d *jsonDecoder) expect(t token, kind, what string) {
	if t.kind != kind {
		d.fail("Expected %s but found %s at character %d", what, t.kind, t.at+1)
	}
}

// decode parses the value that starts with the token first.
func (d *jsonDecoder) decode(first token, depth int64) lua.LValue {
	if first.value != nil {
		return first.value
	}
	end, afterElement := objectEnd, "comma or object end"
	if first.kind != objectBegin {
		d.expect(first, arrayBegin, "value")
		end, afterElement = arrayEnd, "comma or array end"
	}
	if depth > min(d.decodeDepth, maxNesting) {
		d.fail("Found too many nested data structures (%d) at character %d", depth, d.at)
	}
	table := d.newTable()
	for n, t := 1, d.next(); t.kind != end; n, t = n+1, d.next() {
		if n > 1 {
			d.expect(t, comma, afterElement)
			t = d.next()
		}
		var key lua.LValue = lua.LNumber(n)
		if end == objectEnd {
			d.expect(t, stringToken, "object key string")
			d.expect(d.next(), colon, "colon")
			key, t = t.value, d.next()
		}
		d.set(table, key, d.decode(t, depth+1))
	}
	return table
}

func (d *jsonDecoder) next() token {
	d.spend(2, 0)
	d.at = skipAll(d.source, d.at, &jsonSpaces)
	rest, c := d.source[d.at:], byteAt(d.source, d.at)
	switch {
	case punctuation[c] != "":
		return d.take(punctuation[c], min(1, len(rest)), nil)
	case c == '"':
		return d.nextString()
	case strings.HasPrefix(rest, "true"):
		return d.take("T_BOOLEAN", len("true"), lua.LTrue)
	case strings.HasPrefix(rest, "false"):
		return d.take("T_BOOLEAN", len("false"), lua.LFalse)
	case strings.HasPrefix(rest, "null"):
		return d.take("T_NULL", len("null"), d.null)
	case c == '-' || digits.has(c) || d.decodeInvalid == on && isLaxNumber(rest):
		x, size := leadingNumber(rest)
		if size == 0 || d.decodeInvalid == off && isLaxNumber(rest) {
			return d.take("invalid number", 0, nil)
		}
		d.spend(ParseSteps(rest[:size]), 0)
		return d.take("T_NUMBER", size, lua.LNumber(x))
	}
	return d.take("invalid token", 0, nil)
}

func (d *jsonDecoder) take(kind string, size int, v lua.LValue) token {
	d.at += size
	return token{kind, d.at - size, v}
}

// isLaxNumber reports whether s starts with a number that is invalid JSON but that cjson can parse.
func isLaxNumber(s string) bool {
	if strings.HasPrefix(s, "+") {
		return true
	}
	s = strings.TrimPrefix(s, "-")
	return hasPrefixFold(s, "0x") || hasPrefixFold(s, "inf") || hasPrefixFold(s, "nan") || byteAt(s, 0) == '0' && digits.has(byteAt(s, 1))
}

func (d *jsonDecoder) nextString() token {
	start, b := d.at, buffer{call: d.call}
	for d.at++; ; {
		end := skipAll(d.source, d.at, &jsonUnquoted)
		b.add(d.source[d.at:end])
		d.at = end
		letter := byteAt(d.source, end+1)
		switch c, i := byteAt(d.source, end), strings.IndexByte(jsonLetters, letter); {
		case c == '"':
			d.at++
			return token{stringToken, start, d.value(b.String())}
		case c == 0:
			return d.take("unexpected end of string", 0, nil)
		case i >= 0:
			b.addByte(jsonEscaped[i])
			d.at += 2
		case letter != 'u':
			return d.take("invalid escape code", 0, nil)
		default:
			r, size := unicodeEscape(d.source[end:])
			if size == 0 {
				return d.take("invalid unicode escape code", 0, nil)
			}
			b.add(string(r))
			d.at += size
		}
	}
}

// unicodeEscape decodes a \u escape or a surrogate pair. size is 0 if the input is invalid.
func unicodeEscape(s string) (r rune, size int) {
	unit := func(s string) rune {
		if len(s) >= 6 && strings.HasPrefix(s, `\u`) {
			if n, err := strconv.ParseUint(s[2:6], 16, 16); err == nil {
				return rune(n)
			}
		}
		return -1
	}
	if r = unit(s); r < 0 {
		return 0, 0
	}
	if !utf16.IsSurrogate(r) {
		return r, 6
	}
	if r = utf16.DecodeRune(r, unit(s[6:])); r == utf8.RuneError {
		return 0, 0
	}
	return r, 12
}
