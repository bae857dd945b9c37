package lualib

import (
	"fmt"
	"iter"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// maxValues limits the combined number of arguments and results of a library function.
const maxValues = 8000

// A call is an invocation of a library function. Its methods read arguments with Lua 5.1's coercions and error messages.
type call struct {
	L *lua.LState
	*Libraries
}

func (c call) spend(steps, bytes int64) { spend(c.meter, steps, bytes) }

// fail raises a Lua error. The interpreter adds the source position.
func (c call) fail(format string, args ...any) { c.raise(fmt.Sprintf(format, args...)) }

func (c call) raise(message string) {
	c.spend(50, int64(len(message)))
	c.L.Error(lua.LString(message), 0)
}

// badArgument raises an error about argument n. The interpreter replaces '?' with the function name used at the call site.
func (c call) badArgument(n int, reason string) { c.fail("bad argument #%d to '?' (%s)", n, reason) }

func (c call) badType(n int, want string) {
	got := "no value"
	if n <= c.L.GetTop() {
		got = c.L.Get(n).Type().String()
	}
	c.badArgument(n, want+" expected, got "+got)
}

func (c call) has(n int) bool { return c.L.Get(n) != lua.LNil }

func (c call) text(n int) string {
	s, ok := asText(c.meter, c.L.Get(n))
	if !ok {
		c.badType(n, "string")
	}
	return s
}

func (c call) number(n int) float64 {
	x, ok := c.asNumber(c.L.Get(n))
	if !ok {
		c.badType(n, "number")
	}
	return x
}

func (c call) integer(n int) int64 { return Truncate(c.number(n)) }

func (c call) integerOr(n int, fallback int64) int64 {
	if !c.has(n) {
		return fallback
	}
	return c.integer(n)
}

// cInt returns argument n truncated to 32 bits, like a C int.
func (c call) cInt(n int) int64 { return int64(int32(c.integer(n))) }

func (c call) cIntOr(n int, fallback int64) int64 { return int64(int32(c.integerOr(n, fallback))) }

func (c call) table(n int) *Table {
	t, ok := c.L.Get(n).(*Table)
	if !ok {
		c.badType(n, "table")
	}
	return t
}

func (c call) callback(n int) *lua.LFunction {
	f, ok := c.L.Get(n).(*lua.LFunction)
	if !ok {
		c.badType(n, "function")
	}
	return f
}

// checkStack raises a stack overflow error if pushing that many values would exceed maxValues.
func (c call) checkStack(values int64, reason string) {
	if values > int64(maxValues-c.L.GetTop()) {
		c.fail("stack overflow (%s)", reason)
	}
}

func (c call) push(values ...lua.LValue) int {
	for _, v := range values {
		c.L.Push(v)
	}
	return len(values)
}

func (c call) pushNumber(x float64) int { return c.push(lua.LNumber(x)) }

func (c call) pushString(s string) int { return c.push(c.value(s)) }

// value wraps s as a Lua value. It charges only for the header; the caller accounts for the contents.
func (c call) value(s string) lua.LValue {
	c.spend(1, valueBytes)
	return lua.LString(s)
}

// cutAtNUL truncates s at the first NUL byte, as Lua does for patterns and some formats.
func (c call) cutAtNUL(s string) string {
	c.spend(int64(len(s)/bytesPerStep), 0)
	s, _, _ = strings.Cut(s, "\x00")
	return s
}

func (c call) asNumber(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		c.spend(ParseSteps(string(v)), 0)
		return ParseNumber(string(v))
	}
	return 0, false
}

func asText(m Meter, v lua.LValue) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		m.Spend(numberSteps, 0)
		return FormatNumber(float64(v)), true
	}
	return "", false
}

// A buffer builds a string and charges the meter as it grows. It joins its pieces only at the end, because a growing slice would
// allocate several times the memory charged.
type buffer struct {
	call
	pieces []string
	last   []byte // short appends not yet moved to pieces
	size   int
}

const (
	sharedBytesMin = 256 // strings at least this long are referenced rather than copied
	pieceBytes     = 64 << 10
)

func (b *buffer) add(s string) {
	b.spend(1+int64(len(s)/bytesPerStep), int64(len(s)))
	b.size += len(s)
	if len(s) >= sharedBytesMin {
		b.endPiece()
		b.pieces = append(b.pieces, s)
		return
	}
	b.reserve(len(s))
	b.last = append(b.last, s...)
}

func (b *buffer) addByte(c byte) {
	b.spend(1, 1)
	b.size++
	b.reserve(1)
	b.last = append(b.last, c)
}

func (b *buffer) reserve(bytes int) {
	if len(b.last)+bytes > pieceBytes {
		b.endPiece()
	}
}

func (b *buffer) endPiece() {
	if len(b.last) > 0 {
		b.pieces, b.last = append(b.pieces, string(b.last)), b.last[:0]
	}
}

func (b *buffer) String() string {
	if b.pieces == nil {
		return string(b.last)
	}
	b.endPiece()
	return strings.Join(b.pieces, "")
}

func (b *buffer) finish() int { return b.pushString(b.String()) }

func (c call) newTable() *Table { return NewTable(c.meter, 0, 0) }

func (c call) length(t *Table) int64 { return int64(t.Length(c.meter)) }

func element(t *Table, i int64) lua.LValue {
	if int64(int32(i)) != i {
		return t.hash.get(lua.LNumber(i))
	}
	return t.RawGetInt(int(i))
}

// set implements rawset.
func (c call) set(t *Table, key, v lua.LValue) {
	if n, ok := key.(lua.LNumber); ok && math.IsNaN(float64(n)) {
		c.raise("table index is NaN")
	} else if key == lua.LNil {
		c.raise("table index is nil")
	}
	t.Set(c.meter, key, v)
}

func (c call) pairs(t *Table) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, v lua.LValue) bool) {
		for key := lua.LValue(lua.LNil); ; {
			c.spend(pairSteps, 0)
			next, v, ok := t.Next(c.meter, key)
			if !ok {
				c.raise("invalid key to 'next'")
			}
			if key = next; key == lua.LNil || !yield(key, v) {
				return
			}
		}
	}
}

func (c call) metamethod(v lua.LValue, event string) lua.LValue {
	if t, ok := v.(*Table); ok && t.Metatable != nil {
		return t.Metatable.RawGetString(event)
	} else if v.Type() == lua.LTString {
		return c.StringMeta.RawGetString(event)
	}
	return lua.LNil
}
