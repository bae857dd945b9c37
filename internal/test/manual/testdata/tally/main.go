// The README shows this file, and TestReadme builds it in a module named tally.
package main

import (
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"

	"tally/ballot"
)

// Tally is the state. Export all its fields.
type Tally struct{ Votes map[string]int }

func newTally() *Tally { return &Tally{Votes: map[string]int{}} }

// Apply runs on every node, in log order. It must be deterministic.
func (t *Tally) Apply(_ statemachine.Meta, v ballot.Vote) (int, error) {
	t.Votes[v.Name]++
	return t.Votes[v.Name], nil
}

// Query serves linearizable reads. It is optional, and uses Apply's types.
func (t *Tally) Query(v ballot.Vote) (int, error) { return t.Votes[v.Name], nil }

func main() { server.Main(server.New(newTally)) }
