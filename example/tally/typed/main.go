// Typed serves the methods of example/tally without snapshot code.
package main

import (
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Vote is the command. Its fields must be exported.
type Vote struct{ Name string }

// Tally is the state. Connect snapshots its fields, which must be exported.
type Tally struct{ Votes map[string]int }

func newTally() *Tally { return &Tally{Votes: map[string]int{}} }

// Apply runs on every node, in log order. It must be deterministic.
func (t *Tally) Apply(_ statemachine.Meta, v Vote) (int, error) {
	t.Votes[v.Name]++
	return t.Votes[v.Name], nil
}

// Query serves linearizable reads.
func (t *Tally) Query(v Vote) (int, error) { return t.Votes[v.Name], nil }

var apply = statemachine.Write("apply", (*Tally).Apply)
var query = statemachine.Read("query", (*Tally).Query)

func main() { server.Main(server.Typed(newTally, apply, query)) }
