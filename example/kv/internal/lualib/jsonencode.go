package lualib

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The bytes that have a two-character JSON escape, and the corresponding escape characters.
const jsonEscaped, jsonLetters = "\"\\/\b\t\n\f\r", `"\/btnfr`

var jsonPlain = byteRanges(" !#.0[]~\x80\xff")

type jsonEncoder struct {
	buffer
	*jsonSettings
}

func jsonEncode(c call, s *jsonSettings) int {
	c.needOneArgument()
	e := jsonEncoder{buffer{call: c}, s}
	e.encode(c.L.Get(1), 1)
	return e.finish()
}

func (e *jsonEncoder) reject(v lua.LValue, reason string) {
	e.fail("Cannot serialise %s: %s", v.Type(), reason)
}

func (e *jsonEncoder) encode(v lua.LValue, depth int64) {
	switch v := v.(type) {
	case lua.LString:
		e.encodeString(string(v))
	case lua.LNumber:
		e.encodeNumber(v)
	case lua.LBool:
		e.add(v.String())
	case *Table:
		if depth > min(e.encodeDepth, maxNesting) {
			e.fail("Cannot serialise, excessive nesting (%d)", depth)
		}
		if n := e.arrayLength(v); n > 0 {
			e.encodeArray(v, n, depth)
		} else {
			e.encodeObject(v, depth)
		}
	default:
		if v != lua.LNil && v != e.null {
			e.reject(v, "type not supported")
		}
		e.add("null")
	}
}

func (e *jsonEncoder) encodeString(s string) {
	e.spend(int64(len(s)/8), 0)
	e.addByte('"')
	for {
		end := skipAll(s, 0, &jsonPlain)
		if e.add(s[:end]); end == len(s) {
			break
		}
		if i := strings.IndexByte(jsonEscaped, s[end]); i >= 0 {
			e.add(`\` + jsonLetters[i:i+1])
		} else {
			const hex = "0123456789abcdef"
			e.add(`\u00` + string([]byte{hex[s[end]/16], hex[s[end]%16]}))
		}
		s = s[end+1:]
	}
	e.addByte('"')
}

func (e *jsonEncoder) encodeNumber(n lua.LNumber) {
	e.spend(numberSteps, 0)
	switch x := float64(n); {
	case !isFinite(x) && e.encodeInvalid == off:
		e.reject(n, "must not be NaN or Inf")
	case !isFinite(x) && e.encodeInvalid == asNull:
		e.add("null")
	case math.IsNaN(x):
		e.add("nan")
	default:
		e.add(FormatFloat(x, int(e.precision)))
	}
}

// arrayLength returns 0 if t must be encoded as an object.
func (e *jsonEncoder) arrayLength(t *Table) int64 {
	var count, highest int64
	for key := range e.pairs(t) {
		n, _ := key.(lua.LNumber)
		switch count++; {
		case n < 1 || math.Floor(float64(n)) != float64(n):
			return 0
		case n > math.MaxInt32: // overflows in Redis, which resets the maximum
			highest = 0
		default:
			highest = max(highest, int64(n))
		}
	}
	if e.sparseRatio > 0 && highest > count*e.sparseRatio && highest > e.sparseSafe {
		if e.sparseAsObject == off {
			e.reject(t, "excessively sparse array")
		}
		return 0
	}
	return highest
}

func (e *jsonEncoder) encodeArray(t *Table, n, depth int64) {
	e.addByte('[')
	for i := range n {
		if i > 0 {
			e.addByte(',')
		}
		e.encode(element(t, i+1), depth+1)
	}
	e.addByte(']')
}

func (e *jsonEncoder) encodeObject(t *Table, depth int64) {
	e.addByte('{')
	separator := ""
	for key, v := range e.pairs(t) {
		e.add(separator)
		switch key := key.(type) {
		case lua.LString:
			e.encodeString(string(key))
		case lua.LNumber:
			e.addByte('"')
			e.encodeNumber(key)
			e.addByte('"')
		default:
			e.reject(key, "table key must be a number or string")
		}
		e.addByte(':')
		e.encode(v, depth+1)
		separator = ","
	}
	e.addByte('}')
}
