// Package interest calls functions of package math.
package interest

import (
	"math"

	"github.com/connectraft/connect/statemachine"
)

type State struct{ Factor float64 }

var Accrue = statemachine.Write("accrue", func(s *State, _ statemachine.Meta, years float64) (float64, error) {
	s.Factor = math.Pow(1.05, years) // want math.Pow rounds differently
	s.Factor = math.Exp(s.Factor)    // want math.Exp
	s.Factor = math.Log(s.Factor)    //connect:allow all members have the same processor
	return math.Floor(math.Sqrt(math.Pow10(2))), nil
})

var Estimate = statemachine.Read("estimate", func(s *State, years float64) (float64, error) { return math.Pow(s.Factor, years), nil })
