package lualib

import (
	"math"
	"math/big"
)

// These functions delegate to package math only for special cases with documented results: zeros, infinities and NaN.

// Power returns x^y.
func Power(m Meter, x, y float64) float64 {
	isInteger := y == math.Trunc(y)
	switch {
	case math.IsNaN(x) && isInteger && y/2 != math.Trunc(y/2):
		return notANumber(1)
	case x == 0 || y == 0 || !isFinite(x) || !isFinite(y) || x < 0 && !isInteger:
		return canonicalNaN(math.Pow(x, y), x, y)
	case isInteger && math.Abs(y) <= 1024:
		m.Spend(8*numberSteps, 0)
		return integerPower(x, int(y))
	}
	m.Spend(2*seriesSteps, 0)
	power := rounded(preciseExp(mul(preciseLog(math.Abs(x)), precise(y))))
	if x < 0 && y/2 != math.Trunc(y/2) {
		return -power
	}
	return power
}

// SmallPower returns x^y if it is cheap to compute: y must be an integer that is either small, or so large that the result underflows.
func SmallPower(x, y float64) (power float64, ok bool) {
	const underflowExponent = 4096
	switch {
	case y != math.Trunc(y) || !isFinite(x) || !isFinite(y):
		return 0, false
	case x == 0 || math.Abs(y) <= 1024:
		return Power(noMeter{}, x, y), true
	case math.Abs(y) < underflowExponent || integerPower(x, int(math.Copysign(underflowExponent, y))) != 0:
		return 0, false
	case y/2 != math.Trunc(y/2):
		return math.Copysign(0, x), true
	}
	return 0, true
}

// integerPower uses exponentiation by squaring, which is fast and rounds correctly even halfway between two float64 values.
func integerPower(x float64, n int) float64 {
	power, square := precise(1), precise(x)
	for rest := max(n, -n); rest > 0; rest /= 2 {
		if rest%2 == 1 {
			power = mul(power, square)
		}
		square = mul(square, square)
	}
	if n < 0 {
		power = quo(precise(1), power)
	}
	return rounded(power)
}

func exp(x float64) float64 {
	return rounded(preciseExp(precise(x)))
}

func log(x float64) float64 {
	if x <= 0 || !isFinite(x) {
		return canonicalNaN(math.Log(x))
	}
	return rounded(preciseLog(x))
}

func log10(x float64) float64 {
	if x < 0 {
		return notANumber(1)
	}
	if x == 0 || !isFinite(x) {
		return log(x)
	}
	return rounded(quo(preciseLog(x), preciseLog(10)))
}

func sin(x float64) float64 {
	if x == 0 || !isFinite(x) {
		return canonicalNaN(math.Sin(x))
	}
	return math.Copysign(1, x) * rounded(preciseSine(math.Abs(x), 0))
}

func cos(x float64) float64 {
	if !isFinite(x) {
		return notANumber(-1)
	}
	return rounded(preciseSine(math.Abs(x), 1))
}

func tan(x float64) float64 {
	if x == 0 || !isFinite(x) {
		return canonicalNaN(math.Tan(x))
	}
	return math.Copysign(1, x) * rounded(quo(preciseSine(math.Abs(x), 0), preciseSine(math.Abs(x), 1)))
}

// sqrtOneMinusSquare returns the square root of 1-x².
func sqrtOneMinusSquare(x float64) *big.Float {
	return root(sub(precise(1), mul(precise(x), precise(x))))
}

func asin(x float64) float64 {
	if math.Abs(x) > 1 {
		return notANumber(1)
	}
	return math.Copysign(angle(precise(math.Abs(x)), sqrtOneMinusSquare(x)), x)
}

func acos(x float64) float64 {
	if math.Abs(x) > 1 {
		return notANumber(1)
	}
	return angle(sqrtOneMinusSquare(x), precise(x))
}

func atan2(y, x float64) float64 {
	if y == 0 || !isFinite(x) || !isFinite(y) {
		return math.Atan2(y, x)
	}
	return math.Copysign(angle(precise(math.Abs(y)), precise(x)), y)
}

func hyperbolic(x float64) (sine, cosine *big.Float) {
	p := precise(x)
	up := preciseExp(p)
	down := quo(precise(1), up)
	sine, cosine = scaled(sub(up, down), -1), scaled(add(up, down), -1)
	if math.Abs(x) < 0x1p-10 { // avoid cancellation in the subtraction
		sine = factorialSeries(p, mul(p, p), 1, 2)
	}
	return sine, cosine
}

func sinh(x float64) float64 {
	sine, _ := hyperbolic(x)
	return rounded(sine)
}

func cosh(x float64) float64 {
	_, cosine := hyperbolic(x)
	return rounded(cosine)
}

func tanh(x float64) float64 {
	return rounded(quo(hyperbolic(x)))
}
