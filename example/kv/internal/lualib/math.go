package lualib

import (
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// mathLibrary uses only those functions of package math that have exact results. The others differ between architectures.
func (l *Libraries) mathLibrary(L *lua.LState) *Table {
	const radiansPerDegree = float64(math.Pi) / 180
	t := l.library(L, []function{
		{"abs", func(c call) int { return c.pushNumber(math.Abs(c.number(1))) }},
		{"ceil", unary(0, math.Ceil)}, {"floor", unary(0, math.Floor)},
		{"sqrt", unary(0, func(x float64) float64 { return canonicalNaN(math.Sqrt(x)) })},
		{"deg", unary(0, func(x float64) float64 { return x / radiansPerDegree })},
		{"rad", unary(0, func(x float64) float64 { return x * radiansPerDegree })},
		{"exp", unary(seriesSteps, exp)}, {"log", unary(seriesSteps, log)}, {"log10", unary(seriesSteps, log10)},
		{"sin", unary(seriesSteps, sin)}, {"cos", unary(seriesSteps, cos)}, {"tan", unary(seriesSteps, tan)},
		{"asin", unary(seriesSteps, asin)}, {"acos", unary(seriesSteps, acos)},
		{"atan", unary(seriesSteps, func(x float64) float64 { return atan2(x, 1) })},
		{"sinh", unary(seriesSteps, sinh)}, {"cosh", unary(seriesSteps, cosh)}, {"tanh", unary(seriesSteps, tanh)},
		{"atan2", mathAtan2}, {"fmod", mathFmod}, {"pow", mathPow}, {"frexp", mathFrexp}, {"ldexp", mathLdexp}, {"modf", mathModf},
		{"max", extreme(func(x, best float64) bool { return x > best })},
		{"min", extreme(func(x, best float64) bool { return x < best })},
		{"random", mathRandom}, {"randomseed", mathRandomseed},
	})
	t.RawSetString("mod", t.RawGetString("fmod"))
	t.RawSetString("pi", lua.LNumber(math.Pi))
	t.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return t
}

// Modulo returns a%b.
func Modulo(a, b float64) float64 {
	return a - float64(math.Floor(a/b)*b) // the conversion prevents fused multiply-add
}

// unary wraps f as a library function. A NaN argument is returned unchanged, without calling f.
func unary(steps int64, f func(float64) float64) func(call) int {
	return func(c call) int {
		x := c.number(1)
		if c.spend(steps, 0); !math.IsNaN(x) {
			x = f(x)
		}
		return c.pushNumber(x)
	}
}

// canonicalNaN makes a NaN result deterministic by replacing it with the first NaN argument, or else with amd64's default NaN.
func canonicalNaN(result float64, arguments ...float64) float64 {
	if !math.IsNaN(result) {
		return result
	}
	if i := slices.IndexFunc(arguments, math.IsNaN); i >= 0 {
		return arguments[i]
	}
	return notANumber(-1)
}

// twoNumbers returns the first two arguments as numbers. If both are invalid it reports the second, as Redis does.
func (c call) twoNumbers() (first, second float64) {
	second = c.number(2)
	return c.number(1), second
}

func mathAtan2(c call) int {
	c.spend(seriesSteps, 0)
	y, x := c.twoNumbers()
	return c.pushNumber(canonicalNaN(atan2(y, x), x, y))
}

func mathPow(c call) int {
	x, y := c.twoNumbers()
	return c.pushNumber(Power(c.meter, x, y))
}

func mathFmod(c call) int {
	x, y := c.twoNumbers()
	_, high := math.Frexp(x)
	_, low := math.Frexp(y)
	c.spend(int64(max(high-low, 0)), 0) // math.Mod subtracts once per bit of the quotient
	return c.pushNumber(canonicalNaN(math.Mod(x, y), x, y))
}

func mathFrexp(c call) int {
	fraction, exponent := math.Frexp(c.number(1))
	return c.push(lua.LNumber(fraction), lua.LNumber(exponent))
}

func mathLdexp(c call) int {
	exponent := min(max(c.cInt(2), -4096), 4096)
	x := c.number(1)
	if !isFinite(x) {
		return c.pushNumber(x)
	}
	c.spend(numberSteps, 0)
	return c.pushNumber(rounded(scaled(precise(x), int(exponent))))
}

func mathModf(c call) int {
	x := c.number(1)
	integer, fraction := x, x
	if math.IsInf(x, 0) {
		fraction = 0
	} else if !math.IsNaN(x) {
		integer, fraction = math.Trunc(x), x-math.Trunc(x)
	}
	return c.push(lua.LNumber(integer), lua.LNumber(math.Copysign(fraction, x)))
}

func extreme(better func(x, best float64) bool) func(call) int {
	return func(c call) int {
		best := c.number(1)
		for n := 2; n <= c.L.GetTop(); n++ {
			if x := c.number(n); better(x, best) {
				best = x
			}
		}
		return c.pushNumber(best)
	}
}
