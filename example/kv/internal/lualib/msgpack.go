package lualib

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// MessagePack format codes. The wider variants of a sized format use the codes that follow it.
const (
	packFixMap    = 0x80
	packFixArray  = 0x90
	packFixString = 0xa0
	packNil       = 0xc0
	packFalse     = 0xc2
	packTrue      = 0xc3
	packFloat32   = 0xca
	packFloat64   = 0xcb
	packUint8     = 0xcc
	packInt8      = 0xd0
	packString8   = 0xd9
	packArray16   = 0xdc
	packMap16     = 0xde
	packNegative  = 0xe0
)

// packDepth is the depth at which cmsgpack writes nil for a table.
const packDepth = 16

func (l *Libraries) msgpackLibrary(L *lua.LState) *Table {
	t := l.library(L, []function{
		{"pack", msgpackPack},
		{"unpack", func(c call) int { return msgpackUnpack(c, 0, 0) }},
		{"unpack_one", func(c call) int { return msgpackUnpack(c, 1, c.integerOr(2, 0)) }},
		{"unpack_limit", func(c call) int { return msgpackUnpack(c, c.integer(2), c.integerOr(3, 0)) }},
	})
	t.RawSetString("_NAME", lua.LString("cmsgpack"))
	t.RawSetString("_VERSION", lua.LString("lua-cmsgpack 0.4.0"))
	return t
}

type packer struct{ buffer }

func msgpackPack(c call) int {
	if c.L.GetTop() == 0 {
		c.badArgument(0, "MessagePack pack needs input.")
	}
	p := packer{buffer{call: c}}
	for i := range c.L.GetTop() {
		p.pack(c.L.Get(i+1), 0)
	}
	return p.finish()
}

func (p *packer) pack(v lua.LValue, depth int) {
	switch v := v.(type) {
	case lua.LString:
		if len(v) < 32 {
			p.addByte(packFixString + byte(len(v)))
		} else {
			p.packSized(packString8, 1, int64(len(v)))
		}
		p.add(string(v))
	case lua.LNumber:
		p.packNumber(float64(v))
	case lua.LBool:
		if v {
			p.addByte(packTrue)
		} else {
			p.addByte(packFalse)
		}
	case *Table:
		p.packTable(v, depth)
	default:
		p.addByte(packNil)
	}
}

// packSized writes n in the narrowest format that fits, starting from the given format and size.
func (p *packer) packSized(format byte, size int, n int64) {
	for ; size < 8 && (n >= 1<<(8*size) || n < -1<<(8*size-1)); size *= 2 {
		format++
	}
	p.addByte(format)
	p.addInteger(uint64(n), size, true)
}

func (p *packer) packNumber(x float64) {
	switch n := Truncate(x); {
	case float64(n) != x && fromSingleBits(singleBits(x)) == x:
		p.addByte(packFloat32)
		p.addInteger(singleBits(x), 4, true)
	case float64(n) != x:
		p.addByte(packFloat64)
		p.addInteger(math.Float64bits(x), 8, true)
	case n < -32:
		p.packSized(packInt8, 1, n)
	case n < 128:
		p.addByte(byte(n))
	default:
		p.packSized(packUint8, 1, n)
	}
}

func (p *packer) packCount(fixed, sized byte, n int64) {
	if n < 16 {
		p.addByte(fixed + byte(n))
	} else {
		p.packSized(sized, 2, n)
	}
}

func (p *packer) packTable(t *Table, depth int) {
	if depth == packDepth {
		p.addByte(packNil)
		return
	}
	var count int64
	highest, isArray := 0, true
	for key := range p.pairs(t) {
		i := asIndex(key)
		count, highest, isArray = count+1, max(highest, i), isArray && i > 0
	}
	if isArray && count == int64(highest) {
		p.packCount(packFixArray, packArray16, count)
		for i := range count {
			p.pack(element(t, i+1), depth+1)
		}
		return
	}
	p.packCount(packFixMap, packMap16, count)
	for key, v := range p.pairs(t) {
		p.pack(key, depth+1)
		p.pack(v, depth+1)
	}
}

type unpacker struct {
	call
	rest string
}

const tooManyUnpacked = "too many return values at once; use unpack_one or unpack_limit instead."

// msgpackUnpack returns all values if limit and offset are 0. Otherwise its first result is the next offset, or -1 at the end.
func msgpackUnpack(c call, limit, offset int64) int {
	s := c.text(1)
	switch size := int64(len(s)); {
	case offset < 0 || limit < 0:
		c.fail("Invalid request to unpack with offset of %d and limit of %d.", int32(offset), size)
	case offset > size:
		c.fail("Start offset %d greater than input length %d.", int32(offset), size)
	}
	u, all := unpacker{c, s[offset:]}, limit == 0 && offset == 0
	var values []lua.LValue
	for u.rest != "" && (all || int64(len(values)) < limit) {
		c.checkStack(int64(len(values))+1, tooManyUnpacked)
		values = append(values, u.unpack(0))
	}
	if all {
		return c.push(values...)
	}
	next := len(s) - len(u.rest)
	if u.rest == "" {
		next = -1
	}
	return c.pushNumber(float64(next)) + c.push(values...)
}

func (u *unpacker) take(size uint64) (s string) {
	if size > uint64(len(u.rest)) {
		u.fail("Missing bytes in input.")
	}
	s, u.rest = u.rest[:size], u.rest[size:]
	return s
}

func (u *unpacker) read(size int) uint64 { return readInteger(u.take(uint64(size)), true) }

func (u *unpacker) unpack(depth int) lua.LValue {
	if u.spend(2, 0); depth > maxNesting {
		u.fail("stack overflow (%s)", tooManyUnpacked)
	}
	switch format := u.read(1); {
	case format < packFixMap || format >= packNegative:
		return lua.LNumber(int8(format))
	case format < packFixArray:
		return u.unpackTable(format-packFixMap, true, depth)
	case format < packFixString:
		return u.unpackTable(format-packFixArray, false, depth)
	case format < packNil:
		return u.value(u.take(format - packFixString))
	case format == packNil:
		return lua.LNil
	case format == packFalse || format == packTrue:
		return lua.LBool(format == packTrue)
	case format == packFloat32:
		return lua.LNumber(fromSingleBits(u.read(4)))
	case format == packFloat64:
		return lua.LNumber(fromDoubleBits(u.read(8)))
	case format >= packMap16:
		return u.unpackTable(u.read(2<<(format-packMap16)), true, depth)
	case format >= packArray16:
		return u.unpackTable(u.read(2<<(format-packArray16)), false, depth)
	case format >= packString8:
		return u.value(u.take(u.read(1 << (format - packString8))))
	case format >= packInt8 && format < packInt8+4:
		size := 1 << (format - packInt8)
		return lua.LNumber(signed(u.read(size), size))
	case format >= packUint8 && format < packInt8:
		return lua.LNumber(int64(u.read(1 << (format - packUint8)))) // values of 2⁶³ and above wrap, as in Redis
	}
	u.fail("Bad data format in input.")
	return nil
}

func (u *unpacker) unpackTable(count uint64, hasKeys bool, depth int) lua.LValue {
	t := u.newTable()
	for i := range count {
		var key lua.LValue = lua.LNumber(i + 1)
		if hasKeys {
			key = u.unpack(depth + 1)
		}
		u.set(t, key, u.unpack(depth+1))
	}
	return t
}
