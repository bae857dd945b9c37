package lualib

import (
	"fmt"
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

func (l *Libraries) bitLibrary(L *lua.LState) *Table {
	return l.library(L, []function{
		{"tobit", func(c call) int { return c.giveWord(c.word(1)) }},
		{"bnot", func(c call) int { return c.giveWord(^c.word(1)) }},
		{"bswap", func(c call) int { return c.giveWord(bits.ReverseBytes32(c.word(1))) }},
		{"band", combining(func(a, b uint32) uint32 { return a & b })},
		{"bor", combining(func(a, b uint32) uint32 { return a | b })},
		{"bxor", combining(func(a, b uint32) uint32 { return a ^ b })},
		{"lshift", shifting(func(w uint32, n int) uint32 { return w << n })},
		{"rshift", shifting(func(w uint32, n int) uint32 { return w >> n })},
		{"arshift", shifting(func(w uint32, n int) uint32 { return uint32(int32(w) >> n) })},
		{"rol", shifting(bits.RotateLeft32)},
		{"ror", shifting(func(w uint32, n int) uint32 { return bits.RotateLeft32(w, -n) })},
		{"tohex", bitTohex},
	})
}

// word converts argument n to 32 bits. Adding 2^52+2^51 rounds it to an integer in the low bits of the mantissa.
func (c call) word(n int) uint32 {
	if x := c.number(n); isFinite(x) {
		return uint32(math.Float64bits(x + (1<<52 + 1<<51)))
	}
	return 0
}

func (c call) giveWord(w uint32) int { return c.giveNumber(float64(int32(w))) }

func combining(f func(a, b uint32) uint32) func(call) int {
	return func(c call) int {
		w := c.word(1)
		for n := c.L.GetTop(); n > 1; n-- {
			w = f(w, c.word(n))
		}
		return c.giveWord(w)
	}
}

func shifting(f func(w uint32, n int) uint32) func(call) int {
	return func(c call) int { return c.giveWord(f(c.word(1), int(c.word(2)%32))) }
}

func bitTohex(c call) int {
	w, format, size := c.word(1), "%08x", int64(8)
	if c.L.GetTop() > 1 {
		size = int64(int32(c.word(2)))
	}
	if size < 0 {
		format, size = "%08X", -size
	}
	c.spend(numberSteps, 8)
	return c.giveText(fmt.Sprintf(format, w)[8-min(size, 8):])
}
