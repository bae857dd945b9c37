package ledger

import (
	"fmt"
	"os"

	"github.com/connectraft/connect/statemachine"
)

// PollVariable is the environment variable that makes the programs serve a Poll. The ledger cannot have a Go map, because it is atomic.
const PollVariable = "LEDGER_POLL"

// IsPoll reports whether PollVariable is set.
func IsPoll() bool { return os.Getenv(PollVariable) != "" }

// Candidates is the number of names that Nominate adds. It is too large for a Go map to be frozen.
const Candidates = 70_000

// Poll is the state of one shard. It counts each vote twice, so that a snapshot whose parts are from different times shows.
type Poll struct {
	Votes   map[string]int
	Ballots statemachine.Map[string, []int]
}

// NewPoll returns an empty state.
func NewPoll() *Poll { return &Poll{Votes: map[string]int{}} }

// Tally is what a shard has counted for one name.
type Tally struct{ Votes, Ballots, Names int }

func (p *Poll) nominate(_ statemachine.Meta, name string) (struct{}, error) {
	p.Ballots.Set(name, []int{0})
	for i := range Candidates {
		p.Votes[fmt.Sprint("candidate-", i)] = i
	}
	return struct{}{}, nil
}

func (p *Poll) vote(_ statemachine.Meta, name string) (Tally, error) {
	p.Votes[name]++
	p.Ballots.At(name)[0]++
	return p.tally(name)
}

func (p *Poll) tally(name string) (Tally, error) {
	return Tally{Votes: p.Votes[name], Ballots: p.Ballots.At(name)[0], Names: len(p.Votes)}, nil
}

// Commands of the poll service. Nominate must come first for each name.
var (
	Nominate  = statemachine.Write("nominate", (*Poll).nominate).Key()
	Vote      = statemachine.Write("vote", (*Poll).vote).Key()
	ReadTally = statemachine.Read("tally", (*Poll).tally).Key()
)

// PollCommands returns the declarations of the poll service.
func PollCommands() []statemachine.On[*Poll] {
	return []statemachine.On[*Poll]{Nominate, Vote, ReadTally}
}
