package statemachine_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"

	"github.com/connectraft/connect/statemachine"
)

// Sum is a StateMachine[int, int] and a Querier[int, int].
type Sum struct{ total int }

func newSum() *Sum { return new(Sum) }

func (s *Sum) Apply(_ statemachine.Meta, n int) (int, error) {
	s.total += n
	return s.total, nil
}
func (s *Sum) Query(int) (int, error)     { return s.total, nil }
func (s *Sum) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s.total) }
func (s *Sum) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&s.total) }

// A program serves this machine with server.Main(server.New(newSum)). Here it runs without a cluster.
func ExampleStateMachine() {
	apply, query := statemachine.Methods(newSum)
	machine, err := statemachine.NewMachine(newSum, apply, query)
	if err != nil {
		log.Fatal(err)
	}
	caller, ctx := &local{machine: machine}, context.Background()

	fmt.Println(apply.Call(ctx, caller, 2))
	fmt.Println(apply.Call(ctx, caller, 3))
	fmt.Println(query.Call(ctx, caller, 0))
	// Output:
	// 2 <nil>
	// 5 <nil>
	// 5 <nil>
}
