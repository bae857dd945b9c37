package shards

import (
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// This file holds the example of docs/shards.md, which extends the state machine of the README.

type Vote struct{ Name string }

type Tally struct{ Votes map[string]int }

func newTally() *Tally { return &Tally{Votes: map[string]int{}} }

func (t *Tally) Apply(_ statemachine.Meta, v Vote) (int, error) {
	t.Votes[v.Name]++
	return t.Votes[v.Name], nil
}

func (t *Tally) Query(v Vote) (int, error) { return t.Votes[v.Name], nil }

func (t *Tally) names(struct{}) (int, error) { return len(t.Votes), nil }

var Names = statemachine.Read("names", (*Tally).names).AllShards()

func shardedTally() server.Service {
	apply, query := statemachine.Methods(newTally)
	return server.Typed(newTally, apply.Key("Name"), query.Key("Name"), Names)
}

func (t *Tally) Retain(owns func(key string) bool) {
	maps.DeleteFunc(t.Votes, func(name string, _ int) bool { return !owns(name) })
}

// gobTally is a Tally that writes its own snapshots.
type gobTally struct{ Tally }

func newGobTally() *gobTally { return &gobTally{*newTally()} }

func (t *gobTally) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(t.Votes) }

func (t *gobTally) Restore(r io.Reader) error {
	clear(t.Votes)
	return gob.NewDecoder(r).Decode(&t.Votes)
}

func TestStateMachineMovesToTypedAndSplits(t *testing.T) {
	moveToTypedAndSplit(t, server.New(newTally), shardedTally())
}

func TestStateMachineWithOwnSnapshotsMovesToTypedAndSplits(t *testing.T) {
	fulltest.Only(t)
	apply, query := statemachine.Methods(newGobTally)
	names := statemachine.Read("names", (*gobTally).names).AllShards()
	moveToTypedAndSplit(t, server.New(newGobTally), server.Typed(newGobTally, apply.Key("Name"), query.Key("Name"), names))
}

// moveToTypedAndSplit replaces a service of server.New in a rolling restart, and then splits it into shards. No vote may be lost.
func moveToTypedAndSplit(t *testing.T, before, after server.Service) {
	const shards = 4
	nettest.Virtual(t, func(t *testing.T) {
		// The first votes are in a snapshot, and the second only in the log.
		c := start(t, before, 3, 0)
		c.voteForAll(1)
		for _, s := range c.Servers {
			_, err := s.Node().Group(1).Snapshot(t.Context())
			noError(t, err)
		}
		c.voteForAll(2)

		c.service = after
		for i := range c.Servers {
			c.Kill(i)
			c.Restart(i)
			c.voteForAll(3 + i)
		}

		c = c.restoreBackup(3, shards, c.splitBackup(shards))
		c.voteForAll(6)

		var counts []int
		total := 0
		for n, err := range Names.Each(t.Context(), c.Servers[0], struct{}{}) {
			noError(t, err)
			counts, total = append(counts, n), total+n
		}
		if len(counts) != shards || total != backupKeys {
			t.Errorf("the shards store %v names, want %d in %d shards", counts, backupKeys, shards)
		}
	})
}

// voteForAll adds one vote for each name through client.For, and checks that every node then reads want.
func (c *cluster) voteForAll(want int) {
	c.t.Helper()
	tally := client.For[Vote, int](c.Client(nettest.Dialer(c.t)))
	for i := range backupKeys {
		vote := Vote{Name: fmt.Sprint("name", i)}
		if got, err := tally.Apply(c.t.Context(), vote); got != want || err != nil {
			c.t.Fatalf("Apply(%s) = %d, %v; want %d", vote.Name, got, err, want)
		}

		for j, s := range c.Servers {
			if got, err := client.For[Vote, int](s).Query(c.t.Context(), vote); got != want || err != nil {
				c.t.Fatalf("member %d: Query(%s) = %d, %v; want %d", j+1, vote.Name, got, err, want)
			}
		}
	}
}
