package node_test

import (
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	sm "github.com/connectraft/connect/statemachine"
)

// The leader applies a membership change only after an fsync, during which Raft already requests a snapshot for the new member.
func TestStateFileWaitsForItsRecipientToBeAdded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		g := startOnDisk(t)

		start := time.Now() // in virtual time
		_, err := node.SendStateFile(g, 2)
		if waited := time.Since(start); err == nil || waited < 10*time.Second {
			t.Errorf("got %v after %v, want an error after at least five election timeouts", err, waited)
		}
	})
}

// A commit on request would pause all commands, and take no virtual time.
func TestStateFileWaitsForThePeriodicCommit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		g := startOnDisk(t)
		add, err := addTexts.With(1)
		if err != nil {
			t.Fatal(err)
		}
		result, err := g.Propose(t.Context(), add.Command)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // until the applied index is published

		applied, start := result.Index, time.Now()
		committed, err := node.AwaitStateCommit(g)
		if waited := time.Since(start); err != nil || committed < applied || waited == 0 || waited > 2*time.Second {
			t.Errorf("got index %d and %v after %v, want index %d within two seconds, but not at once", committed, err, waited, applied)
		}
	})
}

// The write that corrects the value may need the recipient for its quorum.
func TestLastCommitIsSentWhileAValuePreventsCommits(t *testing.T) {
	type webhook struct {
		Calls sm.Map[int, string]
		URL   url.URL
	}
	setHost := sm.Write("set", func(s *webhook, _ sm.Meta, host string) (bool, error) {
		s.URL = url.URL{Scheme: "http", Host: host}
		return true, nil
	})

	virtual(t, func(t *testing.T) {
		g := startStateOnDisk(t, func() (sm.Machine, error) {
			return sm.NewMachine(func() *webhook { return new(webhook) }, setHost)
		})
		set, err := setHost.With("my host")
		if err != nil {
			t.Fatal(err)
		}
		result, err := g.Propose(t.Context(), set.Command)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // until the applied index is published

		if committed, err := node.AwaitStateCommit(g); err != nil || committed >= result.Index {
			t.Errorf("got index %d and %v, want an index below %d and nil", committed, err, result.Index)
		}
	})
}

// startOnDisk starts a single node whose Maps are on disk.
func startOnDisk(t *testing.T) *node.Group {
	return startStateOnDisk(t, func() (sm.Machine, error) {
		return sm.NewMachine(func() *texts { return new(texts) }, addTexts)
	})
}

func startStateOnDisk(t *testing.T, newMachine func() (sm.Machine, error)) *node.Group {
	c := newTestCluster(t, 0, func(o *node.Options) {
		o.Members, o.Tick = []node.Member{{ID: 1, Address: network.Address()}}, 200*time.Millisecond
		private.Of(o).SetStateTypes("texts")
	})
	typed, err := newMachine()
	if err != nil {
		t.Fatal(err)
	}
	machine, err := diskstate.New(typed, diskstate.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}

	if c.groups[1], err = c.open(1).StartGroup(1, machine); err != nil {
		t.Fatal(err)
	}
	c.ready()
	return c.groups[1]
}
