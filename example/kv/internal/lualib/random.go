package lualib

import "math"

// Generator is the state of math.random, which uses POSIX lrand48 as Redis does. It is stored XORed with the initial state, so the
// zero value yields the same sequence as a freshly started Redis.
type Generator uint64

const initialState = 0x1234ABCD330E

// next returns 31 random bits.
func (g *Generator) next() uint64 {
	state := (uint64(*g^initialState)*0x5DEECE66D + 11) % (1 << 48)
	*g = Generator(state) ^ initialState
	return state >> 17
}

func mathRandomseed(c call) int {
	*c.random() = Generator(uint64(uint32(c.cInt(1)))<<16|0x330E) ^ initialState
	return 0
}

func mathRandom(c call) int {
	fraction := float64(c.random().next()%math.MaxInt32) / math.MaxInt32
	n, low := c.L.GetTop(), int64(1)
	switch {
	case n == 0:
		return c.pushNumber(fraction)
	case n == 2:
		low = c.cInt(1)
	case n > 2:
		c.fail("wrong number of arguments")
	}
	high := c.cInt(n)
	if low > high {
		c.badArgument(n, "interval is empty")
	}
	return c.pushNumber(math.Floor(fraction*float64(int32(high-low+1))) + float64(low))
}
