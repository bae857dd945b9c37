package main

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestDeterminism(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1") // enough for so small a machine
	apply, _ := statemachine.Methods(newTally)
	smtest.Check(t, newTally, func(r *rand.Rand) (statemachine.Request, error) {
		return apply.With(Vote{Name: fmt.Sprint(r.IntN(5))})
	})
}

func TestStateMachineClient(t *testing.T) {
	cluster := smtest.NewCluster(t, server.New(newTally), 1)
	tally := client.For[Vote, int](cluster.Client())
	if votes, err := tally.Apply(t.Context(), Vote{Name: "ann"}); votes != 1 || err != nil {
		t.Errorf("Apply returned %d, %v, want 1", votes, err)
	}
	if votes, err := tally.Query(t.Context(), Vote{Name: "ann"}); votes != 1 || err != nil {
		t.Errorf("Query returned %d, %v, want 1", votes, err)
	}
}
