package lualib

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"testing"
)

// The libraries' results are compared with Redis in example/kv, and their limits are tested in package script.

// TestMathIsDeterministic fails if a processor or Go release computes results that are not bit-identical.
func TestMathIsDeterministic(t *testing.T) {
	functions := []func(float64) float64{exp, log, log10, sin, cos, tan, asin, acos, sinh, cosh, tanh,
		func(x float64) float64 { return atan2(x, -0.3) },
		func(x float64) float64 { return Power(noMeter{}, 1.1, x) },
		func(x float64) float64 { return Power(noMeter{}, x, -7) },
		func(x float64) float64 { return canonicalNaN(Modulo(x, 0.7)) },
	}
	arguments := []float64{0, 1, 5e-324, 1e-300, 709.7, 745, 1e22, math.MaxFloat64, math.Inf(1)}
	for i := range 60 {
		arguments = append(arguments, float64(i*i*i+1)/7001)
	}
	var results []byte
	for _, f := range functions {
		for _, x := range arguments {
			results = binary.BigEndian.AppendUint64(results, math.Float64bits(f(x)))
			results = binary.BigEndian.AppendUint64(results, math.Float64bits(f(-x)))
		}
	}
	if got, want := fmt.Sprintf("%.8x", sha256.Sum256(results)), "f60ec9c7ffd9c0c4"; got != want {
		t.Errorf("the digest of the results is %s, want %s", got, want)
	}
}
