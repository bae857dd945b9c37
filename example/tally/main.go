// Tally counts votes. It implements all of StateMachine, including the snapshot methods that the README's machine omits.
package main

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"io"

	"github.com/connectraft/connect/example/tally/ballot"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Tally is the state.
type Tally struct{ votes map[string]int }

var _ statemachine.StateMachine[ballot.Vote, int] = (*Tally)(nil)

func newTally() *Tally { return &Tally{votes: map[string]int{}} }

// Apply runs on every node, in log order. It must be deterministic.
func (t *Tally) Apply(_ statemachine.Meta, v ballot.Vote) (int, error) {
	t.votes[v.Name]++
	return t.votes[v.Name], nil
}

// Query serves linearizable reads. It is optional, and uses Apply's types.
func (t *Tally) Query(v ballot.Vote) (int, error) { return t.votes[v.Name], nil }

// Snapshot writes the whole state. It must include every field that you add.
func (t *Tally) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(t.votes) }

// Restore replaces the whole state, including what newTally has set. Older snapshots lack the fields that you add, so it must
// then give them their initial values.
func (t *Tally) Restore(r io.Reader) error {
	*t = Tally{} // gob skips zero fields and merges maps
	return gob.NewDecoder(r).Decode(&t.votes)
}

// Hash lets the nodes compare their states, which they otherwise cannot for a machine with its own Snapshot. It is optional.
func (t *Tally) Hash() (sum uint64) {
	for name, votes := range t.votes { // the sum does not depend on the order
		hash := sha256.Sum256(fmt.Append(nil, name, " ", votes))
		sum += binary.BigEndian.Uint64(hash[:])
	}
	return sum + 1 // 0 would skip the comparison
}

func main() { server.Main(server.New(newTally)) }
