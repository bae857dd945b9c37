//go:build released

package ledger

import "github.com/connectraft/connect/statemachine"

// State is the state of one shard.
type State struct {
	Counts    statemachine.Map[string, int]   // by account
	Entries   statemachine.Map[string, Entry] // by ID
	Deadlines statemachine.Timers[string]
	Notices   statemachine.Outbox[string]
	Ballast   statemachine.Map[int, []byte]
	Slow      SlowLoad
}
