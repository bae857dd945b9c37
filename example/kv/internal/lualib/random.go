package lualib

import "math"

// Generator is the state of math.random, which uses POSIX lrand48 as Redis does. It is stored XORed with the initial state, so the
// zero value yields the same sequence as a freshly started Redis.
type Generator uint64

const firstState = 0x1234ABCD330E

// draw returns 31 random bits.
func (g *Generator) draw() uint64 {
	state := (uint64(*g^firstState)*0x5DEECE66D + 11) % (1 << 48)
	*g = Generator(state) ^ firstState
	return state >> 17
}

func mathRandomseed(c call) int {
	*c.random() = Generator(uint64(uint32(c.small(1)))<<16|0x330E) ^ firstState
	return 0
}

func mathRandom(c call) int {
	fraction := float64(c.random().draw()%math.MaxInt32) / math.MaxInt32
	n, low := c.L.GetTop(), int64(1)
	switch {
	case n == 0:
		return c.giveNumber(fraction)
	case n == 2:
		low = c.small(1)
	case n > 2:
		c.fail("wrong number of arguments")
	}
	high := c.small(n)
	if low > high {
		c.badArgument(n, "interval is empty")
	}
	return c.giveNumber(math.Floor(fraction*float64(int32(high-low+1))) + float64(low))
}
