package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
)

// The old leader applies a write but does not reply. The retry on the new leader must reuse the sequence number.
func TestMovedWriteIsAppliedOnce(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		c := m.open(m.addresses...)
		mustCall(t, c, command("before"))
		m.replaceLeader(mockState{term: 1, leader: 1, dropsReplies: true})
		start := time.Now()
		mustCall(t, c, command("moved"))
		wantWithin(t, start, time.Second) // before it would be hedged
		m.table.want(t, 2, 1, 1)
	})
}

func TestReadFailsOverUnlessExecuting(t *testing.T) {
	waiting := mockState{term: 1, leader: 3, isStuck: true}
	executing, executingAnother := waiting, waiting
	executing.executing, executingAnother.executing = make([]uint64, 1000), []uint64{1000}
	for id := range executing.executing { // the ID of the read depends on the number of earlier probes
		executing.executing[id] = uint64(id)
	}
	healthy := mockState{term: 1, leader: 3}
	pausing, pausingLonger := executing, executing
	pausing.probeDelay, pausingLonger.probeDelay = 800*time.Millisecond, 2*time.Second
	for name, test := range map[string]struct {
		first, firstLater, second mockState
		queryBytes                int
		received                  string
		want                      error
	}{
		"executing":                     {executing, executing, healthy, 0, "[1]", client.ErrUnavailable},
		"queued behind another read":    {executingAnother, executingAnother, healthy, 0, "[1 2]", nil},
		"the node pauses":               {executing, pausing, healthy, 0, "[1]", client.ErrUnavailable},
		"a large read allows more time": {executing, pausingLonger, healthy, 200_000, "[1]", client.ErrUnavailable},
		"unresponsive node":             {executing, mockState{isSilent: true}, healthy, 0, "[1 2]", nil},
		"the hedged copy is executing":  {waiting, waiting, executing, 0, "[1 2]", client.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				m := newMockCluster(t)
				m.nodes[1], m.nodes[2] = test.first, test.second
				time.AfterFunc(time.Second, func() { m.change(func() { m.nodes[1] = test.firstLater }) })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := m.open(m.addresses[:2]...).Read(ctx, make([]byte, test.queryBytes))
				if !errors.Is(err, test.want) || m.received() != test.received {
					t.Errorf("got %v from nodes %s, want %v from %s", err, m.received(), test.want, test.received)
				}
			})
		})
	}
}
