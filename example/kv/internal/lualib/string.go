package lualib

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func (l *Libraries) stringLibrary(L *lua.LState) *Table {
	t := l.library(L, []function{
		{"byte", stringByte}, {"char", stringChar}, {"dump", stringDump}, {"find", stringFind}, {"format", stringFormat},
		{"gmatch", stringGmatch}, {"gsub", stringGsub}, {"match", stringMatch}, {"rep", stringRep}, {"sub", stringSub},
		{"len", func(c call) int { return c.pushNumber(float64(len(c.text(1)))) }},
		{"lower", func(c call) int { return c.pushMapped(func(s string, i int) byte { return lower(s[i]) }) }},
		{"upper", func(c call) int { return c.pushMapped(func(s string, i int) byte { return upper(s[i]) }) }},
		{"reverse", func(c call) int { return c.pushMapped(func(s string, i int) byte { return s[len(s)-1-i] }) }},
	})
	t.RawSetString("gfind", t.RawGetString("gmatch"))
	return t
}

// absolute converts a negative position, which is relative to the end of s, to a 1-based position.
func absolute(s string, at int64) int64 {
	if at < 0 {
		at += int64(len(s)) + 1
	}
	return max(at, 0)
}

// between returns the substring between two inclusive 1-based positions, clamped to s.
func between(s string, first, last int64) string {
	first, last = max(first, 1), min(last, int64(len(s)))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringSub(c call) int {
	s := c.text(1)
	return c.pushString(between(s, absolute(s, c.integer(2)), absolute(s, c.integerOr(3, -1))))
}

func stringByte(c call) int {
	s := c.text(1)
	first := absolute(s, c.integerOr(2, 1))
	s = between(s, first, absolute(s, c.integerOr(3, first)))
	c.checkStack(int64(len(s)), "string slice too long")
	c.spend(int64(len(s)), 0)
	for i := range len(s) {
		c.L.Push(lua.LNumber(s[i]))
	}
	return len(s)
}

func stringChar(c call) int {
	b := buffer{call: c}
	for i := range c.L.GetTop() {
		code := c.cInt(i + 1)
		if code < 0 || code > math.MaxUint8 {
			c.badArgument(i+1, "invalid value")
		}
		b.addByte(byte(code))
	}
	return b.finish()
}

// stringDump always fails, as Lua does for C functions, because this interpreter has no Lua bytecode.
func stringDump(c call) int {
	c.callback(1)
	c.fail("unable to dump given function")
	return 0
}

// pushMapped pushes a string as long as the first argument, whose byte i is f(argument, i).
func (c call) pushMapped(f func(s string, i int) byte) int {
	s := c.text(1)
	c.spend(int64(len(s)/8), int64(len(s)))
	var b strings.Builder
	b.Grow(len(s))
	for i := range len(s) {
		b.WriteByte(f(s, i))
	}
	return c.pushString(b.String())
}

func stringRep(c call) int {
	s, times := c.text(1), max(c.cInt(2), 0)
	size := int64(len(s)) * times
	c.spend(size/bytesPerStep, size)
	return c.pushString(strings.Repeat(s, int(times)))
}

// searchArguments returns the subject, pattern and start offset of string.find and string.match.
func (c call) searchArguments() (subject, text string, from int) {
	subject, text = c.text(1), c.text(2)
	return subject, text, int(min(max(absolute(subject, c.integerOr(3, 1))-1, 0), int64(len(subject))))
}

func stringFind(c call) int {
	subject, text, from := c.searchArguments()
	c.spend(int64(len(text)/8), 0)
	if lua.LVAsBool(c.L.Get(4)) || !strings.ContainsAny(c.cutAtNUL(text), "^$*+?.([%-") {
		if at := c.index(subject, text, from); at >= 0 {
			return c.push(lua.LNumber(at+1), lua.LNumber(at+len(text)))
		}
	} else if m := c.newMatcher(subject, text); m.search(from) {
		return c.push(lua.LNumber(m.match.from+1), lua.LNumber(m.match.to)) + c.push(m.results(0)...)
	}
	return c.push(lua.LNil)
}

// index is a metered substring search. It avoids strings.Index, whose worst case depends on the architecture.
func (c call) index(s, text string, from int) int {
	if text == "" {
		return from
	}
	for last := len(s) - len(text); from <= last; {
		window := s[from:min(from+8*bytesPerStep, last+1)]
		c.spend(1, 0)
		skipped := strings.IndexByte(window, text[0])
		if skipped < 0 {
			from += len(window)
			continue
		}
		c.spend(int64(len(text)/bytesPerStep), 0)
		if from += skipped; strings.HasPrefix(s[from:], text) {
			return from
		}
		from++
	}
	return -1
}

func stringMatch(c call) int {
	subject, text, from := c.searchArguments()
	if m := c.newMatcher(subject, text); m.search(from) {
		return c.push(m.results(1)...)
	}
	return c.push(lua.LNil)
}

func stringGmatch(c call) int {
	subject, p, from := c.text(1), c.compile(c.text(2)), 0 // ^ is not an anchor in gmatch
	c.spend(8, 2*tableBytes)
	return c.push(c.function(c.L, func(c call) int {
		m := matcher{call: c, pattern: p, subject: subject}
		if !m.search(from) {
			return 0
		}
		from = max(m.match.to, m.match.from+1)
		return c.push(m.results(1)...)
	}))
}

func stringGsub(c call) int {
	subject, text := c.text(1), c.text(2)
	limit, replacement := c.cIntOr(4, int64(len(subject))+1), c.L.Get(3)
	if template, ok := asText(c.meter, replacement); ok {
		replacement = lua.LString(template)
	} else if replacement.Type() != lua.LTFunction && replacement.Type() != lua.LTTable {
		c.badArgument(3, "string/function/table expected")
	}
	m, b := c.newMatcher(subject, text), buffer{call: c}
	count, copied := int64(0), 0
	for from := 0; count < limit && m.search(from); from = max(m.match.to, m.match.from+1) {
		b.add(subject[copied:m.match.from])
		m.replace(&b, replacement)
		count, copied = count+1, m.match.to
		if m.anchored {
			break
		}
	}
	if count == 0 {
		return c.push(c.value(subject), lua.LNumber(0))
	}
	b.add(subject[copied:])
	return b.finish() + c.push(lua.LNumber(count))
}

func (m *matcher) replace(b *buffer, replacement lua.LValue) {
	var v lua.LValue
	switch replacement := replacement.(type) {
	case lua.LString:
		m.expand(b, string(replacement))
		return
	case *Table:
		v = m.lookUp(replacement, m.captured(0))
	default:
		v = invoke(m.L, replacement, m.results(1)...)
	}
	s, ok := asText(m.meter, v)
	if lua.LVIsFalse(v) {
		s = m.part(m.match)
	} else if !ok {
		m.fail("invalid replacement value (a %s)", v.Type())
	}
	b.add(s)
}

// lookUp returns t[key], honoring __index metamethods.
func (c call) lookUp(t, key lua.LValue) lua.LValue {
	for range lua.MaxTableGetLoop {
		method := c.metamethod(t, "__index")
		if table, ok := t.(*Table); ok {
			if v := table.Get(c.meter, key); v != lua.LNil || method == lua.LNil {
				return v
			}
		} else if method == lua.LNil {
			c.raise("attempt to index a " + t.Type().String() + " value")
		}
		if method.Type() == lua.LTFunction {
			return invoke(c.L, method, t, key)
		}
		t = method
	}
	c.raise("loop in gettable")
	return nil
}

func (m *matcher) expand(b *buffer, template string) {
	for template != "" {
		plain, rest, found := strings.Cut(template, "%")
		if b.add(plain); !found {
			return
		}
		switch c := byteAt(rest, 0); {
		case c == '0':
			b.add(m.part(m.match))
		case digits.has(c):
			s, _ := asText(m.meter, m.captured(int(c-'1')))
			b.add(s)
		default:
			b.addByte(c)
		}
		template = rest[min(1, len(rest)):]
	}
}
