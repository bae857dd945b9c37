// Package ledger is the service for TestEverything. A write sets a timer, the timer starts an effect, and the effect has a result.
// The service counts each of these steps and deduplicates nothing, so a step that Connect repeats or loses shows in the state.
//
// This package, v1 and writer are also built against the latest release, with the tag "released".
// Code that needs a newer Connect belongs in upgraded.go. Package releasetest opens the data of each
// release's v2 with this one, so every change must be compatible with that data.
package ledger

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// ReceiverVariable is the environment variable with the URL that effects call.
const ReceiverVariable = "LEDGER_RECEIVER"

// New returns an empty state.
func New() *State { return new(State) }

// AppendArgs adds an entry to an account. The entry's timer is due after Delay.
type AppendArgs struct {
	Account, ID string
	Delay       time.Duration
	User        string `connect:"user"`
}

// Entry records what has happened to one ID.
type Entry struct {
	Args                    AppendArgs
	Position, Version       int
	Applied, Fired, Results int   // how often each step has run
	Due, FiredAt            int64 // replicated time, in Unix nanoseconds
	EffectKey, Receipt      string
}

func (s *State) append(m statemachine.Meta, a AppendArgs) (position int, _ error) {
	position, due := s.Counts.At(a.Account)+1, m.Time.Add(a.Delay)
	s.Counts.Set(a.Account, position)
	s.Deadlines.Set(a.ID, due)
	e := s.Entries.At(a.ID)
	e.Args, e.Position, e.Version, e.Due = a, position, m.Version, due.UnixNano()
	e.Applied++
	s.Entries.Set(a.ID, e)
	return position, nil
}

func (s *State) fire(m statemachine.Meta, id string) {
	e := s.Entries.At(id)
	e.FiredAt, e.EffectKey = m.Time.UnixNano(), s.Notices.Add(m, id)
	e.Fired++
	s.Entries.Set(id, e)
}

func notify(ctx context.Context, _ statemachine.Caller, key, id string) (receipt string, _ error) {
	return callReceiver(ctx, "/notify", key, id)
}

func callReceiver(ctx context.Context, path, key, id string) (receipt string, _ error) {
	query := url.Values{"id": {id}, "key": {key}}
	request, err := http.NewRequestWithContext(ctx, "POST", os.Getenv(ReceiverVariable)+path+"?"+query.Encode(), nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("receiver: %s", response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func (s *State) notified(_ statemachine.Meta, id, receipt string, _ error) {
	e := s.Entries.At(id)
	e.Receipt = receipt
	e.Results++
	s.Entries.Set(id, e)
}

// BallastBytes is the memory that Fill allocates.
const BallastBytes = 512 << 10

func (s *State) fill(_ statemachine.Meta, key int) (struct{}, error) {
	s.Ballast.Set(key, bytes.Repeat([]byte{1}, BallastBytes))
	return struct{}{}, nil
}

func (s *State) free(_ statemachine.Meta, key int) (struct{}, error) {
	s.Ballast.Delete(key)
	return struct{}{}, nil
}

// Sizes holds the number of elements in parts of a shard's state.
type Sizes struct{ Deadlines, Notices, Ballast int }

func (s *State) sizes(struct{}) (Sizes, error) {
	return Sizes{s.Deadlines.Len(), s.Notices.Len(), s.Ballast.Len()}, nil
}

func (s *State) count(account string) (int, error) { return s.Counts.At(account), nil }

func (s *State) entries(struct{}) (map[string]Entry, error) {
	return maps.Collect(s.Entries.All()), nil
}

// Commands of the ledger service.
var (
	Append  = statemachine.Write("append", (*State).append).Key("Account")
	Fill    = statemachine.Write("fill", (*State).fill).Key()
	Free    = statemachine.Write("free", (*State).free).Key().Frees()
	Count   = statemachine.Read("count", (*State).count).Key()
	Entries = statemachine.Read("entries", (*State).entries).AllShards()
	Size    = statemachine.Read("size", (*State).sizes).AllShards()
)

var deadline = statemachine.Timer("deadline", func(s *State) *statemachine.Timers[string] { return &s.Deadlines }, (*State).fire)

// Version1 returns the declarations of version 1 of the service.
func Version1() []statemachine.On[*State] {
	return []statemachine.On[*State]{Append, Fill, Free, Count, Entries, Size, deadline,
		statemachine.Effect("notify", func(s *State) *statemachine.Outbox[string] { return &s.Notices }, (*State).notified).Bind(notify),
	}
}
