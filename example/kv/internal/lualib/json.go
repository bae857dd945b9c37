package lualib

import (
	"fmt"
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// jsonSettings holds the cjson configuration. On/off settings are indexes into switchNames.
type jsonSettings struct {
	sparseAsObject, sparseRatio, sparseSafe int64
	encodeDepth, decodeDepth                int64
	precision                               int64
	keepBuffer                              int64 // accepted but ignored
	encodeInvalid, decodeInvalid            int64
}

const (
	off = iota
	on
	asNull
)

var switchNames = []string{off: "off", on: "on", asNull: "null"}

// maxNesting limits encoder and decoder recursion regardless of a script's settings.
const maxNesting = 4000

func defaultJSON() jsonSettings {
	return jsonSettings{sparseRatio: 2, sparseSafe: 10, encodeDepth: 1000, decodeDepth: 1000, precision: 14, keepBuffer: on, decodeInvalid: on}
}

func (l *Libraries) jsonLibrary(L *lua.LState, s *jsonSettings) *Table {
	number := func(setting *int64, high int64) func(call) int {
		return func(c call) int { return c.atMost(1).push(c.setNumber(1, setting, 1, high)) }
	}
	choice := func(setting *int64, last int) func(call) int {
		return func(c call) int { return c.atMost(1).push(c.setSwitch(setting, last)) }
	}
	t := l.library(L, []function{
		{"encode", func(c call) int { return jsonEncode(c, s) }},
		{"decode", func(c call) int { return jsonDecode(c, s) }},
		{"encode_sparse_array", func(c call) int {
			return c.atMost(3).push(c.setSwitch(&s.sparseAsObject, on),
				c.setNumber(2, &s.sparseRatio, 0, math.MaxInt32), c.setNumber(3, &s.sparseSafe, 0, math.MaxInt32))
		}},
		{"encode_max_depth", number(&s.encodeDepth, math.MaxInt32)},
		{"decode_max_depth", number(&s.decodeDepth, math.MaxInt32)},
		{"encode_number_precision", number(&s.precision, 14)},
		{"encode_keep_buffer", choice(&s.keepBuffer, on)},
		{"encode_invalid_numbers", choice(&s.encodeInvalid, asNull)},
		{"decode_invalid_numbers", choice(&s.decodeInvalid, on)},
		{"new", func(c call) int {
			c.spend(300, 4<<10)
			return c.push(l.jsonLibrary(c.L, new(defaultJSON())))
		}},
	})
	t.RawSetString("null", l.null)
	t.RawSetString("_NAME", lua.LString("cjson"))
	t.RawSetString("_VERSION", lua.LString("2.1.0"))
	return t
}

func (c call) atMost(arguments int) call {
	if c.L.GetTop() > arguments {
		c.badArgument(arguments+1, "found too many arguments")
	}
	return c
}

func (c call) needOneArgument() {
	if c.L.GetTop() != 1 {
		c.badArgument(1, "expected 1 argument")
	}
}

// setNumber updates a setting from optional argument n and returns its value.
func (c call) setNumber(n int, setting *int64, low, high int64) lua.LValue {
	value := c.cIntOr(n, *setting)
	if value < low || value > high {
		c.badArgument(1, fmt.Sprintf("expected integer between %d and %d", low, high))
	}
	*setting = value
	return lua.LNumber(value)
}

// setSwitch updates a setting from the optional first argument, a boolean or an option name, and returns its value.
func (c call) setSwitch(setting *int64, last int) lua.LValue {
	switch c.L.Get(1) {
	case lua.LNil:
	case lua.LFalse:
		*setting = off
	case lua.LTrue:
		*setting = on
	default:
		name := c.cutAtNUL(c.text(1))
		i := slices.Index(switchNames[:last+1], name)
		if i < 0 {
			c.raise("bad argument #1 to '?' (invalid option '" + name + "')") // badArgument would copy a long string three times
		}
		*setting = int64(i)
	}
	if *setting == asNull {
		return lua.LString(switchNames[asNull])
	}
	return lua.LBool(*setting == on)
}
