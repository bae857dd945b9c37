package main

import (
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestStateMachineClient(t *testing.T) {
	cluster := smtest.NewCluster(t, server.Typed(newTally, apply, query), 1)
	tally := client.For[Vote, int](cluster.Client())
	if votes, err := tally.Apply(t.Context(), Vote{Name: "ann"}); votes != 1 || err != nil {
		t.Errorf("Apply returned %d, %v, want 1", votes, err)
	}
	if votes, err := tally.Query(t.Context(), Vote{Name: "ann"}); votes != 1 || err != nil {
		t.Errorf("Query returned %d, %v, want 1", votes, err)
	}
}
