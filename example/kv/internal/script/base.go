package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// unpackMax is C Lua's stack size limit for a C function.
const unpackMax = 8000

func (m *machine) openBase() {
	next, nextItem := m.native(m.baseNext), m.native(m.nextItem)
	m.globals.RawSetString("_G", m.globals)
	m.globals.RawSetString("_VERSION", lua.LString("Lua 5.1"))
	m.register(m.globals,
		native{"assert", m.baseAssert},
		native{"collectgarbage", m.collectGarbage},
		native{"error", m.baseError},
		native{"gcinfo", func(arguments) []value { return results(lua.LNumber((bytesMax - m.bytes) >> 10)) }},
		native{"getfenv", m.getEnvironment},
		native{"getmetatable", m.getMetatable},
		native{"ipairs", func(a arguments) []value { return results(nextItem, a.table(0), lua.LNumber(0)) }},
		native{"load", m.load},
		native{"loadstring", func(a arguments) []value { return m.loadText(a.text(0), a.textOr(1, a.text(0))) }},
		native{"next", m.baseNext},
		native{"pairs", func(a arguments) []value { return results(next, a.table(0), lua.LNil) }},
		native{"pcall", m.pcall},
		native{"rawequal", func(a arguments) []value { return results(lua.LBool(m.rawEqual(a.any(0), a.any(1)))) }},
		native{"rawget", func(a arguments) []value { return results(m.rawGet(a.table(0), a.any(1))) }},
		native{"rawset", func(a arguments) []value { m.rawSet(nil, a.table(0), a.any(1), a.any(2)); return a.values[:1] }},
		native{"select", m.baseSelect},
		native{"setfenv", m.setEnvironment},
		native{"setmetatable", m.setMetatable},
		native{"tonumber", m.toNumber},
		native{"tostring", func(a arguments) []value { return results(m.toString(a.any(0))) }},
		native{"type", func(a arguments) []value { return results(lua.LString(a.any(0).Type().String())) }},
		native{"unpack", m.unpack},
		native{"xpcall", m.xpcall},
	)
}

func (m *machine) baseAssert(a arguments) []value {
	if !isTrue(a.any(0)) {
		m.failInNative(cutAtNUL(a.textOr(1, "assertion failed!")))
	}
	return a.values
}

func (m *machine) baseError(a arguments) []value {
	if level := a.integerOr(1, 1); level > 0 {
		if text, ok := m.text(a.at(0)); ok {
			m.failAt(level, text)
		}
	}
	m.raise(a.at(0))
	return nil
}

// collectGarbage never triggers a collection. Its "count" option reports the memory charged to the script.
func (m *machine) collectGarbage(a arguments) []value {
	switch option := a.textOr(0, "collect"); option {
	case "count":
		return results(lua.LNumber(bytesMax-m.bytes) / 1024)
	case "step":
		return results(lua.LTrue)
	case "collect", "stop", "restart", "setpause", "setstepmul":
	default:
		m.failArgument(1, "invalid option '", option, "'")
	}
	return results(lua.LNumber(0))
}

// pcall follows Redis 7 in unwrapping an error table raised by redis.call to its message.
func (m *machine) pcall(a arguments) []value {
	values, e := m.protect(a.any(0), a.values[1:])
	if e == nil {
		m.step(len(values))
		return append(results(lua.LTrue), values...)
	}
	if t, ok := e.value.(*lualib.Table); ok {
		text := (&frame{machine: m}).index(&site{}, t, lua.LString("err"))
		if lua.LVCanConvToString(text) {
			return results(lua.LFalse, text)
		}
		return results(lua.LFalse, t, text) // as in Redis
	}
	return results(lua.LFalse, e.value)
}

func (m *machine) xpcall(a arguments) []value {
	handler := a.any(1)
	values, e := m.protect(a.at(0), nil)
	if e == nil {
		m.step(len(values))
		return append(results(lua.LTrue), values...)
	}
	if values, e = m.protect(handler, results(e.value)); e != nil {
		return results(lua.LFalse, lua.LString("error in error handling"))
	}
	return results(lua.LFalse, nth(values, 0))
}

func (m *machine) baseNext(a arguments) []value {
	key, v := m.next(a.table(0), a.at(1))
	if key == lua.LNil {
		return results(key)
	}
	return results(key, v)
}

// nextItem is the iterator of ipairs.
func (m *machine) nextItem(a arguments) []value {
	index := value(lua.LNumber(a.integer(1)) + 1)
	if v := m.rawGet(a.table(0), index); v != lua.LNil {
		return results(index, v)
	}
	return nil
}

func (m *machine) baseSelect(a arguments) []value {
	count := len(a.values)
	if text, ok := a.at(0).(lua.LString); ok && strings.HasPrefix(string(text), "#") {
		return results(lua.LNumber(count - 1))
	}
	first := a.integer(0)
	if first < 0 {
		first += count
	}
	if first < 1 {
		m.failArgument(1, "index out of range")
	}
	return a.values[min(first, count):]
}

func (m *machine) unpack(a arguments) []value {
	t, first := a.table(0), int64(a.integerOr(1, 1))
	count := int64(a.integerOr(2, m.border(t))) - first + 1
	if count+int64(len(a.values)) > unpackMax {
		m.failInNative("too many results to unpack")
	}
	values := make([]value, max(count, 0))
	for i := range values {
		values[i] = m.rawGet(t, lua.LNumber(first+int64(i)))
	}
	return values
}

func (m *machine) getMetatable(a arguments) []value {
	meta := m.metatable(a.any(0))
	if meta == nil {
		return results(lua.LNil)
	}
	if shown := meta.RawGetString("__metatable"); shown != lua.LNil {
		return results(shown)
	}
	return results(meta)
}

func (m *machine) setMetatable(a arguments) []value {
	t := a.table(0)
	if kind := a.at(1).Type(); len(a.values) < 2 || kind != lua.LTNil && kind != lua.LTTable {
		m.failArgument(2, "nil or table expected")
	}
	if m.metamethod(t, "__metatable") != lua.LNil {
		m.failInNative("cannot change a protected metatable")
	}
	m.checkWritable(nil, t)
	t.Metatable, _ = a.at(1).(*lualib.Table)
	return a.values[:1]
}

func (m *machine) toNumber(a arguments) []value {
	base := a.integerOr(1, 10)
	if base == 10 {
		if n, ok := m.number(a.any(0)); ok {
			return results(lua.LNumber(n))
		}
		return results(lua.LNil)
	}
	text := a.text(0)
	if base < 2 || base > 36 {
		m.failArgument(2, "base out of range")
	}
	m.step(numberSteps + len(text))
	return results(parseUnsigned(cutAtNUL(text), base))
}

// parseUnsigned parses text like 64-bit strtoul. It returns Lua nil for invalid input.
func parseUnsigned(text string, base int) value {
	text, isNegative := strings.CutPrefix(strings.Trim(text, " \t\n\v\f\r"), "-")
	if !isNegative {
		text = strings.TrimPrefix(text, "+")
	}
	if base == 16 && len(text) > 2 && strings.EqualFold(text[:2], "0x") {
		text = text[2:]
	}
	n, err := strconv.ParseUint(text, base, 64)
	if err != nil && n != math.MaxUint64 {
		return lua.LNil
	}
	if isNegative && err == nil {
		n = -n
	}
	return lua.LNumber(n)
}

func (m *machine) toString(v value) value {
	if method := m.metamethod(v, "__tostring"); method != lua.LNil {
		return nth(m.call(method, results(v)), 0)
	}
	switch v.(type) {
	case lua.LString:
		return v
	case lua.LNumber:
		text, _ := m.text(v)
		m.spendText(len(text))
		return lua.LString(text)
	case *lua.LNilType, lua.LBool:
		return lua.LString(v.String())
	case *lua.LUserData: // cjson.null
		return lua.LString("userdata: (nil)")
	}
	m.Spend(numberSteps+keySteps, keyBytes)
	if m.addresses == nil {
		m.addresses = map[value]int{}
	}
	if m.addresses[v] == 0 { // real addresses differ between nodes
		m.addresses[v] = len(m.addresses) + 1
	}
	return lua.LString(fmt.Sprintf("%s: 0x%012x", v.Type(), m.addresses[v]))
}
