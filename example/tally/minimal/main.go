// Minimal is the state machine of the README. Connect writes its snapshots.
package main

import (
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Vote is the command, and Tally the state. Export all their fields.
type Vote struct{ Name string }
type Tally struct{ Votes map[string]int }

func newTally() *Tally { return &Tally{Votes: map[string]int{}} }

// Apply runs on every node, in log order. It must be deterministic.
func (t *Tally) Apply(_ statemachine.Meta, v Vote) (int, error) {
	t.Votes[v.Name]++
	return t.Votes[v.Name], nil
}

// Query serves linearizable reads. It is optional, and uses Apply's types.
func (t *Tally) Query(v Vote) (int, error) { return t.Votes[v.Name], nil }

func main() { server.Main(server.New(newTally)) }
