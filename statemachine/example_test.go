package statemachine_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/statemachine"
)

// Stock is the state of a shop.
type Stock struct{ Pieces map[string]int }

func newStock() *Stock { return &Stock{Pieces: map[string]int{"chair": 2}} }

// SellArgs are the arguments of sell.
type SellArgs struct {
	Name  string
	Count int
}

var errSoldOut = statemachine.NewError("SOLDOUT", "not enough stock")

func (s *Stock) sell(_ statemachine.Meta, a SellArgs) (left int, err error) {
	if s.Pieces[a.Name] < a.Count {
		return s.Pieces[a.Name], errSoldOut
	}
	s.Pieces[a.Name] -= a.Count
	return s.Pieces[a.Name], nil
}

func (s *Stock) count(name string) (int, error) { return s.Pieces[name], nil }

var (
	sell  = statemachine.Write("sell", (*Stock).sell)
	count = statemachine.Read("count", (*Stock).count)
)

// Commands are called with typed arguments and results. In a real program the caller is a client.Client or a server.Server; here it is
// a machine without a cluster.
func Example() {
	machine, err := statemachine.NewMachine(newStock, sell, count)
	if err != nil {
		fmt.Println(err)
		return
	}
	caller, ctx := &local{machine: machine}, context.Background()

	left, err := sell.Call(ctx, caller, SellArgs{"chair", 1})
	fmt.Println(left, err)
	left, err = sell.Call(ctx, caller, SellArgs{"chair", 2})
	fmt.Println(left, err, errors.Is(err, errSoldOut))
	left, err = count.Call(ctx, caller, "chair")
	fmt.Println(left, err)
	// Output:
	// 1 <nil>
	// 1 not enough stock true
	// 1 <nil>
}
