package lualib

import (
	"fmt"
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

func (l *Libraries) bitLibrary(L *lua.LState) *Table {
	return l.library(L, []function{
		{"tobit", func(c call) int { return c.pushInt32(c.bits32(1)) }},
		{"bnot", func(c call) int { return c.pushInt32(^c.bits32(1)) }},
		{"bswap", func(c call) int { return c.pushInt32(bits.ReverseBytes32(c.bits32(1))) }},
		{"band", bitwiseOp(func(a, b uint32) uint32 { return a & b })},
		{"bor", bitwiseOp(func(a, b uint32) uint32 { return a | b })},
		{"bxor", bitwiseOp(func(a, b uint32) uint32 { return a ^ b })},
		{"lshift", shiftOp(func(w uint32, n int) uint32 { return w << n })},
		{"rshift", shiftOp(func(w uint32, n int) uint32 { return w >> n })},
		{"arshift", shiftOp(func(w uint32, n int) uint32 { return uint32(int32(w) >> n) })},
		{"rol", shiftOp(bits.RotateLeft32)},
		{"ror", shiftOp(func(w uint32, n int) uint32 { return bits.RotateLeft32(w, -n) })},
		{"tohex", bitTohex},
	})
}

// bits32 converts argument n to 32 bits. Adding 2^52+2^51 rounds it to an integer in the low bits of the mantissa.
func (c call) bits32(n int) uint32 {
	if x := c.number(n); isFinite(x) {
		return uint32(math.Float64bits(x + (1<<52 + 1<<51)))
	}
	return 0
}

func (c call) pushInt32(w uint32) int { return c.pushNumber(float64(int32(w))) }

func bitwiseOp(f func(a, b uint32) uint32) func(call) int {
	return func(c call) int {
		w := c.bits32(1)
		for n := c.L.GetTop(); n > 1; n-- {
			w = f(w, c.bits32(n))
		}
		return c.pushInt32(w)
	}
}

func shiftOp(f func(w uint32, n int) uint32) func(call) int {
	return func(c call) int { return c.pushInt32(f(c.bits32(1), int(c.bits32(2)%32))) }
}

func bitTohex(c call) int {
	w, format, size := c.bits32(1), "%08x", int64(8)
	if c.L.GetTop() > 1 {
		size = int64(int32(c.bits32(2)))
	}
	if size < 0 {
		format, size = "%08X", -size
	}
	c.spend(numberSteps, 8)
	return c.pushString(fmt.Sprintf(format, w)[8-min(size, 8):])
}
