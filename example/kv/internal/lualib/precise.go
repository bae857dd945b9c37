package lualib

import (
	"math"
	"math/big"
	"sync"
)

// Logarithms, powers and trigonometric functions are evaluated as series with math/big, which uses integer arithmetic, and rounded
// once. The result is the nearest float64 on every architecture, which almost always matches the C library.
const (
	precision   = 128
	seriesSteps = 1000
	// widePrecision is sufficient to reduce the largest float64 modulo pi/2.
	widePrecision = 1280
)

var (
	ln2    = sync.OnceValue(func() *big.Float { return scaled(oddSeries(quo(precise(1), precise(3)), 1), 1) })
	halfPi = sync.OnceValue(func() *big.Float { // Machin's formula
		unit := precise(1).SetPrec(widePrecision)
		return sub(scaled(oddSeries(quo(unit, precise(5)), -1), 3), scaled(oddSeries(quo(unit, precise(239)), -1), 1))
	})
)

func precise(x float64) *big.Float { return new(big.Float).SetPrec(precision).SetFloat64(x) }

func rounded(x *big.Float) float64 {
	f, _ := x.Float64()
	return f
}

func add(x, y *big.Float) *big.Float        { return new(big.Float).Add(x, y) }
func sub(x, y *big.Float) *big.Float        { return new(big.Float).Sub(x, y) }
func mul(x, y *big.Float) *big.Float        { return new(big.Float).Mul(x, y) }
func quo(x, y *big.Float) *big.Float        { return new(big.Float).Quo(x, y) }
func neg(x *big.Float) *big.Float           { return new(big.Float).Neg(x) }
func root(x *big.Float) *big.Float          { return new(big.Float).Sqrt(x) }
func scaled(x *big.Float, n int) *big.Float { return new(big.Float).SetMantExp(x, n) }

func isFinite(x float64) bool { return math.Abs(x) <= math.MaxFloat64 }

func isNegligible(term, sum *big.Float) bool {
	return term.Sign() == 0 || term.MantExp(nil) < sum.MantExp(nil)-int(sum.Prec())+24
}

// oddSeries returns x + sign*x³/3 + x⁵/5 + …, which is atanh for the sign 1 and atan for -1.
func oddSeries(x *big.Float, sign float64) *big.Float {
	factor, power, sum := mul(mul(x, x), precise(sign)), x, x
	for n := 3.0; !isNegligible(power, sum); n += 2 {
		power = mul(power, factor)
		sum = add(sum, quo(power, precise(n)))
	}
	return sum
}

// factorialSeries sums a Taylor series in which each term is the previous one times factor, divided by the next stride integers
// after n. It is used for exp, sin, cos and sinh.
func factorialSeries(term, factor *big.Float, n, stride int64) *big.Float {
	sum := term
	for !isNegligible(term, sum) {
		divisor := int64(1)
		for range stride {
			n++
			divisor *= n
		}
		term = quo(mul(term, factor), precise(float64(divisor)))
		sum = add(sum, term)
	}
	return sum
}

// preciseExp returns e^x. It clamps x to ±1000, well beyond where a float64 overflows or underflows.
func preciseExp(x *big.Float) *big.Float {
	if f := rounded(x); math.Abs(f) > 1000 {
		x = precise(math.Copysign(1000, f))
	}
	exponent := math.Round(rounded(quo(x, ln2())))
	return scaled(factorialSeries(precise(1), sub(x, mul(precise(exponent), ln2())), 0, 1), int(exponent))
}

func preciseLog(x float64) *big.Float {
	fraction, exponent := math.Frexp(x)
	if fraction < math.Sqrt2/2 {
		fraction, exponent = 2*fraction, exponent-1
	}
	f, unit := precise(fraction), precise(1)
	return add(scaled(oddSeries(quo(sub(f, unit), add(f, unit)), 1), 1), mul(precise(float64(exponent)), ln2()))
}

// preciseSine returns sin(x + quarters*pi/2) for x >= 0.
func preciseSine(x float64, quarters int64) *big.Float {
	turns, _ := add(quo(precise(x), halfPi()), precise(0.5)).Int(nil)
	rest := sub(precise(x), mul(new(big.Float).SetInt(turns), halfPi())).SetPrec(precision)
	quarters += int64(turns.Bit(0) + 2*turns.Bit(1))
	first, n := rest, int64(1)
	if quarters%2 == 1 {
		first, n = precise(1), 0
	}
	if quarters%4 >= 2 {
		first = neg(first)
	}
	return factorialSeries(first, neg(mul(rest, rest)), n, 2)
}

// angle returns atan2(y, x) for y >= 0. x and y must not both be zero.
func angle(y, x *big.Float) float64 {
	flat := new(big.Float).Abs(x)
	for range 3 { // each iteration halves the angle
		flat = add(flat, root(add(mul(flat, flat), mul(y, y))))
	}
	a := scaled(oddSeries(quo(y, flat), -1), 3)
	if x.Sign() < 0 {
		a = sub(scaled(halfPi(), 1), a)
	}
	return rounded(a)
}
