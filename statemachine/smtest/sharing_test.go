package smtest_test

import (
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type priceList struct {
	Prices, Listed []int
	Queue          []int
	Last, Standard *int
}

var standardPrice = new(5)

func TestSharingAcrossRestarts(t *testing.T) {
	for name, test := range map[string]struct {
		write func(s *priceList, n int) int
		want  string
	}{
		"a shared pointer": {write: func(s *priceList, n int) int {
			if s.Last == nil {
				s.Last = new(int)
				s.Standard = s.Last
			}
			*s.Last += n
			return *s.Standard
		}},
		"a shared constant": {write: func(s *priceList, n int) int {
			if s.Last = standardPrice; s.Standard == nil {
				s.Standard = standardPrice
			}
			s.Queue = append(s.Queue, n)
			return *s.Standard
		}},
		"a shared slice": {want: "slices that share memory", write: func(s *priceList, n int) int {
			if s.Prices == nil {
				s.Prices = make([]int, 1)
				s.Listed = s.Prices
			}
			s.Prices[0] += n
			return s.Listed[0]
		}},
		"the constructor's capacity": {want: "the capacity of a slice", write: func(s *priceList, n int) int {
			if len(s.Queue) < cap(s.Queue) {
				s.Queue = append(s.Queue, n)
			}
			return len(s.Queue)
		}},
	} {
		write := statemachine.Write("write", func(s *priceList, _ statemachine.Meta, n int) (int, error) { return test.write(s, n), nil })
		wantReport(t, name, test.want, func(t testing.TB) {
			smtest.OneProcess(t)
			smtest.Check(t, func() *priceList { return &priceList{Queue: make([]int, 0, 1000)} },
				func(r *rand.Rand) (statemachine.Request, error) { return write.With(1 + r.IntN(100)) })
		})
	}
}
