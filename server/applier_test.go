package server_test

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// This file tests machines that leave their snapshots to Connect.

type ballot struct{ Name string }

// poll is the machine of the README.
type poll struct{ Votes map[string]int }

func newPoll() *poll { return &poll{Votes: map[string]int{}} }

var errSpoiled = statemachine.NewError("SPOILED", "the ballot has no name")

func (p *poll) Apply(_ statemachine.Meta, b ballot) (int, error) {
	if b.Name == "" {
		return -1, errSpoiled
	}
	p.Votes[b.Name]++
	return p.Votes[b.Name], nil
}

func (p *poll) Query(b ballot) (int, error) { return p.Votes[b.Name], nil }

// wantVotes casts a vote, and checks the result.
func wantVotes(t *testing.T, s *server.Server, want int) {
	t.Helper()
	awaitReady(t, s)
	if got, err := client.For[ballot, int](s).Apply(t.Context(), ballot{"ann"}); got != want || err != nil {
		t.Fatalf("Apply returned %d, %v, want %d", got, err, want)
	}
}

// editedPoll is poll after a field was renamed, and a map and a field with a default were added.
type editedPoll struct {
	Counts map[string]int `json:"votes"`
	Seen   map[string]bool
	Bonus  int
}

func newEditedPoll() *editedPoll { return &editedPoll{map[string]int{}, map[string]bool{}, 100} }

func (p *editedPoll) Apply(_ statemachine.Meta, b ballot) (int, error) {
	p.Seen[b.Name] = true
	p.Counts[b.Name]++
	return p.Counts[b.Name] + p.Bonus, nil
}

func TestMachineWithoutSnapshotMethodsSurvivesEdits(t *testing.T) {
	t.Parallel()
	for name, isSnapshotted := range map[string]bool{"before a snapshot": false, "after a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, server.New(newPoll), 1)
				wantVotes(t, c.Servers[0], 1)
				if isSnapshotted {
					if err := snapshotJournal(t, c.Servers[0]); err != nil {
						t.Fatal(err)
					}
				}
				c.Kill(0)
				if _, err := os.Stat(filepath.Join(c.Dirs[0], "initial")); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("the file initial: got %v, want that it does not exist", err)
				}

				c.RestartWith(0, server.New(newEditedPoll))
				wantVotes(t, c.Servers[0], 102)
			})
		})
	}
}

// ownPoll is poll with snapshot methods.
type ownPoll struct{ poll }

func (p *ownPoll) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(p) }
func (p *ownPoll) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(p) }

func TestSnapshotMethodsCannotChangeAfterASnapshot(t *testing.T) {
	t.Parallel()
	automatic := func() server.Service { return server.New(newPoll) }
	own := func() server.Service { return server.New(func() *ownPoll { return &ownPoll{*newPoll()} }) }
	for name, services := range map[string][2]func() server.Service{"added": {automatic, own}, "removed": {own, automatic}} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				before, after := services[0], services[1]
				c := servertest.Start(t, after(), 1)
				wantVotes(t, c.Servers[0], 1)
				c.Kill(0)
				c.RestartWith(0, before()) // allowed without a snapshot
				wantVotes(t, c.Servers[0], 2)
				if err := snapshotJournal(t, c.Servers[0]); err != nil {
					t.Fatal(err)
				}
				c.Kill(0)

				err := c.TryRestart(0, after())
				if err == nil || !strings.Contains(err.Error(), "Undo that change") || strings.Contains(err.Error(), "only at the end") {
					t.Errorf("got %v, want the advice to undo the change of the methods", err)
				}
			})
		})
	}
}

type (
	pollWithoutRestore  struct{ poll }
	pollWithoutSnapshot struct{ poll }
	mistypedPoll        struct{ ownPoll }
	privatePoll         struct{ *poll }
	storedPoll          struct {
		poll
		statemachine.Store
	}
)

func (*pollWithoutRestore) Snapshot(io.Writer) error { return nil }
func (*pollWithoutSnapshot) Restore(io.Reader) error { return nil }
func (*mistypedPoll) Restore([]byte) error           { return nil }

func TestNewRejectsMachinesThatCannotBeSnapshotted(t *testing.T) {
	t.Parallel()
	shared := newPoll()
	for name, test := range map[string]struct {
		machine statemachine.Applier[ballot, int]
		want    string
	}{
		"only Snapshot":    {new(pollWithoutRestore), "implement both, or remove"},
		"only Restore":     {new(pollWithoutSnapshot), "implement both, or remove"},
		"wrong signature":  {new(mistypedPoll), "Restore(io.Reader) error"},
		"unexported field": {new(privatePoll), "export its fields"},
		"store":            {new(storedPoll), "is a Store, so it must implement both"},
		"one instance":     {shared, "must create a machine in each call"},
	} {
		_, err := server.New(func() statemachine.Applier[ballot, int] { return test.machine }).NewMachine()
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}

// mapPoll keeps its data in a Map, which can move to disk.
type mapPoll struct{ Votes statemachine.Map[string, int] }

func (p *mapPoll) Apply(_ statemachine.Meta, b ballot) (int, error) {
	p.Votes.Set(b.Name, p.Votes.At(b.Name)+1)
	return p.Votes.At(b.Name), nil
}

func TestMachineWithoutSnapshotMethodsMovesToDisk(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := func() server.Service { return server.New(func() *mapPoll { return new(mapPoll) }) }
		c := servertest.Start(t, service(), 1)
		for votes := range 3 {
			wantVotes(t, c.Servers[0], votes+1)
			c.Kill(0)
			c.RestartWith(0, service(), withStorage("disk"))
		}
	})
}

func TestUndecodableResponseToAWriteIsUnknown(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, server.New(newPoll), server.Options{})
		remote := openClient(t, s.ClientAddr().String())
		mistyped := client.For[ballot, string](remote)

		if _, err := mistyped.Apply(t.Context(), ballot{"ann"}); !errors.Is(err, client.ErrUnknown) {
			t.Errorf("a write returned %v, want ErrUnknown", err)
		}
		if _, err := client.For[ballot, string](s).Apply(t.Context(), ballot{"ann"}); !errors.Is(err, node.ErrUnknown) {
			t.Errorf("a write in the process returned %v, want ErrUnknown", err)
		}
		apply, _ := statemachine.Methods[statemachine.Applier[ballot, string]](nil)
		if _, err := apply.Start(t.Context(), remote, ballot{"ann"})(t.Context()); !errors.Is(err, client.ErrUnknown) {
			t.Errorf("a started write returned %v, want ErrUnknown", err)
		}
		wantVotes(t, s, 4)

		if _, err := mistyped.Query(t.Context(), ballot{"ann"}); err == nil || errors.Is(err, client.ErrUnknown) {
			t.Errorf("a read returned %v, want another error than ErrUnknown", err)
		}
		if _, err := mistyped.Apply(t.Context(), ballot{}); !errors.Is(err, errSpoiled) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("a rejected write returned %v, want only the service's error", err)
		}
	})
}
