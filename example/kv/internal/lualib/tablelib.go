package lualib

import lua "github.com/yuin/gopher-lua"

func (l *Libraries) tableLibrary(L *lua.LState) *Table {
	return l.library(L, []function{
		{"concat", tableConcat}, {"foreach", tableForeach}, {"foreachi", tableForeachi}, {"insert", tableInsert},
		{"maxn", tableMaxn}, {"remove", tableRemove}, {"setn", tableSetn}, {"sort", tableSort},
		{"getn", func(c call) int { return c.pushNumber(float64(c.length(c.table(1)))) }},
	})
}

func tableConcat(c call) int {
	separator := ""
	if c.has(2) {
		separator = c.text(2)
	}
	t, b := c.table(1), buffer{call: c}
	first, last := c.cIntOr(3, 1), c.cIntOr(4, c.length(t))
	for i := first; i <= last; i++ {
		v := element(t, i)
		s, ok := asText(c.meter, v)
		if !ok {
			c.fail("invalid value (%s) at index %d in table for 'concat'", v.Type(), i)
		}
		if b.add(s); i < last {
			b.add(separator)
		}
	}
	return b.finish()
}

func tableForeach(c call) int {
	t, f := c.table(1), c.callback(2)
	for key, v := range c.pairs(t) {
		if result := invoke(c.L, f, key, v); result != lua.LNil {
			return c.push(result)
		}
	}
	return 0
}

func tableForeachi(c call) int {
	t, f := c.table(1), c.callback(2)
	for i := range c.length(t) {
		c.spend(4, 0)
		if result := invoke(c.L, f, lua.LNumber(i+1), element(t, i+1)); result != lua.LNil {
			return c.push(result)
		}
	}
	return 0
}

func tableInsert(c call) int {
	t := c.table(1)
	end := c.length(t) + 1
	at := end
	if n := c.L.GetTop(); n == 3 {
		at = c.cInt(2)
	} else if n != 2 {
		c.fail("wrong number of arguments to 'insert'")
	}
	for i := end; i > at; i-- {
		c.set(t, lua.LNumber(i), element(t, i-1))
		if at > 0 && t.hasNoHoles() && i <= int64(t.filled) {
			c.spend((i-at)/4, 0)
			copy(t.array[at:i], t.array[at-1:i-1])
			break
		}
	}
	c.set(t, lua.LNumber(at), c.L.Get(-1))
	return 0
}

func tableRemove(c call) int {
	t := c.table(1)
	last := c.length(t)
	at := c.cIntOr(2, last)
	if at < 1 || at > last {
		return 0
	}
	removed := element(t, at)
	if t.hasNoHoles() && last <= int64(t.filled) {
		c.spend((last-at)/8, 0)
		copy(t.array[at-1:], t.array[at:last])
	} else {
		for i := at; i < last; i++ {
			c.set(t, lua.LNumber(i), element(t, i+1))
		}
	}
	c.set(t, lua.LNumber(last), lua.LNil)
	return c.push(removed)
}

func tableMaxn(c call) int {
	var highest lua.LNumber
	for key := range c.pairs(c.table(1)) {
		if n, ok := key.(lua.LNumber); ok && n > highest {
			highest = n
		}
	}
	return c.push(highest)
}

func tableSetn(c call) int {
	c.table(1)
	c.fail("'setn' is obsolete")
	return 0
}
