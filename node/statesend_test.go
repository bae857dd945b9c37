package node_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/storage/diskstate"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	sm "github.com/connectraft/connect/statemachine"
)

// The leader applies a membership change only after an fsync, during which Raft already requests a snapshot for the new member.
func TestStateFileWaitsForItsRecipientToBeAdded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 0, func(o *node.Options) {
			o.Members, o.Tick = []node.Member{{ID: 1, Address: network.Address()}}, 200*time.Millisecond
			private.Of(o).SetStateTypes("texts")
		})
		typed, err := sm.NewMachine(func() *texts { return new(texts) }, addTexts)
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

		start := time.Now() // in virtual time
		_, err = node.SendStateFile(c.groups[1], 2)
		if waited := time.Since(start); err == nil || waited < 10*time.Second {
			t.Errorf("got %v after %v, want an error after at least five election timeouts", err, waited)
		}
	})
}
