package smtest_test

import (
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// sharedPrice is correct, because the shared value never changes.
type sharedPrice struct{ Listed, Charged *int }

func (s *sharedPrice) set(_ statemachine.Meta, price int) (int, error) {
	s.Listed, s.Charged = &price, &price
	return price, nil
}

func TestSharedPointerIsAdviceEvenIfPedantic(t *testing.T) {
	set := statemachine.Write("set", (*sharedPrice).set)
	wantReport(t, "shared", "warning: sharedPrice.Charged shares", func(t testing.TB) {
		smtest.Pedantic(t)
		smtest.Check(t, func() *sharedPrice { return new(sharedPrice) }, func(r *rand.Rand) (statemachine.Request, error) {
			return set.With(r.IntN(100))
		})
	})
}
